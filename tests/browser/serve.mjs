// A static server for one folder, on a port of its own: what any static host would do.
import { createReadStream, existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join, normalize } from "node:path";

const TYPES = {
  ".css": "text/css",
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript",
  ".png": "image/png",
  ".svg": "image/svg+xml",
  ".wasm": "application/wasm",
  ".woff2": "font/woff2",
};

/**
 * What `answer` gives for a path, or promises, is served instead of a file. A number is a status.
 * @param {string} folder
 * @param {(path: string) => unknown} answer
 */
export async function serve(folder, answer = () => undefined) {
  const server = createServer(async (request, response) => {
    const path = normalize(decodeURIComponent(new URL(request.url, "http://host").pathname));
    const file = join(folder, path.endsWith("/") ? `${path}index.html` : path);
    try {
      const own = await answer(path);
      if (typeof own === "number") return response.writeHead(own).end();
      if (own !== undefined) return response.writeHead(200, { "content-type": TYPES[extname(file)] ?? "text/plain" }).end(own);
      const type = { "content-type": TYPES[extname(file)] ?? "application/octet-stream" };
      const small = `${file}.br`;
      if (/\bbr\b/.test(request.headers["accept-encoding"]) && existsSync(small)) {
        response.writeHead(200, { ...type, "content-encoding": "br", "content-length": (await stat(small)).size });
        return createReadStream(small).pipe(response);
      }
      response.writeHead(200, { ...type, "content-length": (await stat(file)).size });
      createReadStream(file).pipe(response);
    } catch {
      response.writeHead(404).end();
    }
  });
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  return { url: `http://127.0.0.1:${server.address().port}/`, close: () => (server.close(), server.closeAllConnections()) };
}
