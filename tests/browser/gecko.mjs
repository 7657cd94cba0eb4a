// Firefox without a driver: the page itself tells how it fares.
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DIST, HANGS } from "./page.mjs";
import { serve } from "./serve.mjs";

/** Opens the page with `probe(tell, given)` running in it, and returns the text that it tells. */
export async function inFirefox(address, probe, given) {
  let tell;
  const said = new Promise((resolve) => (tell = resolve));
  let last = "/";
  const late = setTimeout(() => tell(`nothing since ${last}`), HANGS);
  const index = readFileSync(join(DIST, "index.html"), "utf8").replace("</head>", '<script src="probe.js"></script></head>');
  const server = await serve(DIST, (path) => {
    late.refresh();
    if (path.startsWith("/lessons/")) last = path;
    if (path === "/") return index;
    if (path === "/probe.js") return `(${probe})((text) => fetch("said/" + encodeURIComponent(text)), ${JSON.stringify(given)});`;
    if (path.startsWith("/said/")) return tell(path.slice("/said/".length)), "";
    return undefined;
  });
  const profile = mkdtempSync(join(tmpdir(), "firefox-"));
  const options = ["--headless", "--no-remote", "--profile", profile, server.url + address];
  const firefox = spawn(process.env.FIREFOX ?? "firefox-esr", options, { stdio: "ignore" });
  try {
    return await said;
  } finally {
    clearTimeout(late);
    firefox.kill("SIGKILL");
    server.close();
    rmSync(profile, { recursive: true, force: true, maxRetries: 5 });
  }
}
