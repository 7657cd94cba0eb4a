// Loads the engine, and tells the page how far it is: [bytes received, bytes in all], 0 if unknown.

// What the page says before anybody listens is kept.
const early = [];
const isHeard = new Promise((heard) => (self.onmessage = (event) => heard(early.push(event))));

async function load() {
  const [{ default: init }, response] = await Promise.all([import("./engine.js"), fetch(new URL("engine_bg.wasm", import.meta.url))]);
  if (!response.ok) throw new Error(`engine_bg.wasm: ${response.status}`);
  const total = Number(response.headers.get("content-length") ?? 0);
  // The length counts the bytes that travel. A stream hands them out decompressed, five times as many.
  const isCompressed = response.headers.has("content-encoding");
  let received = 0;
  const counted = new TransformStream({
    transform(chunk, controller) {
      received += chunk.byteLength;
      postMessage([isCompressed ? 0 : received, total]);
      controller.enqueue(chunk);
    },
  });
  const headers = { "content-type": "application/wasm" };
  await init({ module_or_path: new Response(response.body.pipeThrough(counted), { headers }) });
  early.forEach((event) => self.onmessage(event));
}

// The page may not listen yet.
load().catch((error) => isHeard.then(() => postMessage(String(error))));
