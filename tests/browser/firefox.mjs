// Firefox comes to the same world: a link carries the hash that the world had natively, and the page says where it is another one.
//
//   node tests/browser/firefox.mjs DIST LINK   (`cargo xtask sim --careless --seeds 30` prints some)
import assert from "node:assert/strict";
import { inFirefox } from "./gecko.mjs";

const watch = (tell) => setInterval(() => {
  const marks = [...document.querySelectorAll(".moment.fault text")].map((one) => one.textContent).join();
  const otherwise = document.querySelectorAll(".transport .otherwise").length;
  const isThere = document.querySelector(".clock small") && !document.querySelector(".tempo");
  if (isThere && marks.includes("lost exam-topic")) tell(`${marks} otherwise ${otherwise}`);
}, 500);

assert.match(await inFirefox(`?lang=en${new URL(process.argv[3]).hash}`, watch), /lost exam-topic 1.* otherwise 0$/);
console.log("ok  Firefox");
