// axe finds nothing on any tab, in both languages, light and dark, on a laptop and a phone.
//
//   node tests/browser/accessible.mjs [DIST]
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { BROKER, DIST, LAPTOP, PHONE, launch, open, produce, resolved, says, type } from "./page.mjs";
import { serve } from "./serve.mjs";

const AXE = readFileSync(resolved("axe-core"), "utf8");

/** What is wrong on all panes, one line for each element. */
async function faults(page, where) {
  const found = [];
  for (const pane of [...(await page.locator(".dock button").all()), ...(await page.locator(".panes button").all())]) {
    if (!(await pane.isVisible())) continue;
    await pane.click();
    await page.waitForTimeout(300);
    const { violations } = await page.evaluate(() => axe.run());
    const place = `${where}, ${await pane.textContent()}`;
    found.push(...violations.flatMap(({ id, help, nodes }) => nodes.map((node) => `${place}: ${id}: ${help}: ${node.target.join(" ")}: ${node.any.concat(node.all, node.none)[0]?.message}`)));
  }
  return found;
}

async function check(browser, url, lang, viewport) {
  const { page } = await open(browser, url, { lang, viewport });
  const dock = (at) => viewport === PHONE && page.locator(".dock button").nth(at).click();
  const tab = async (at) => (await dock(3), page.locator(".panes button").nth(at).click());
  await page.evaluate(AXE);
  await page.locator(".empty").first().waitFor({ state: "attached" });
  const found = await faults(page, `${lang} ${viewport.width}, at first`);

  // A lesson, a group that has read, and a record and then a frame that somebody looks at.
  await tab(0);
  await dock(0);
  await page.locator(".lessons button", { hasText: /로그와 오프셋|The log and its offsets/ }).click();
  await page.locator(".topic:not(.internal)").waitFor({ state: "attached" });
  await dock(2);
  await produce(page, "exam-topic", ["one", "two", "three"]);
  await type(page, `kafka-console-consumer.sh --bootstrap-server ${BROKER} --topic exam-topic --group exam-group --from-beginning`);
  await says(page, "three");
  await tab(0);
  await page.locator(".topic:not(.internal) .cell").last().click();
  await page.locator(".play").click();
  found.push(...(await faults(page, `${lang} ${viewport.width}, light`)));
  await page.evaluate(() => (document.documentElement.dataset.theme = "dark"));
  await tab(-1);
  await page.locator(".frames .choices-of button").first().click();
  await page.locator(".fields button").first().waitFor();
  found.push(...(await faults(page, `${lang} ${viewport.width}, dark`)));
  await page.context().close();
  return found;
}

const server = await serve(DIST);
const browser = await launch();
try {
  const visits = ["ko", "en"].flatMap((lang) => [LAPTOP, PHONE].map((viewport) => check(browser, server.url, lang, viewport)));
  const found = (await Promise.all(visits)).flat();
  assert.equal(found.length, 0, `\n${found.join("\n")}`);
  console.log("ok  accessible");
} finally {
  await browser.close();
  server.close();
}
