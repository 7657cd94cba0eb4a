// @ts-check
// Keeps a student's work on each lesson and scenario in IndexedDB. web/src/infra/work.rs is the other end.

/** @typedef {[id: number, branches: string, isTrusted: boolean, rewoundUs: number | undefined]} Work */
/** @typedef {{ version: number, savedAt: number, work: Work }} Entry Its key is `[subject, id]`. */

const STORE = "work";
const VERSION = 1;
/** In the session storage: the ids of the entries that this tab has written, the newest last. */
const OWN = "ottla.work.own.1";
/** A browser may never answer, and the page starts all the same. */
const PATIENCE_MS = 5_000;

/** @type {Promise<IDBDatabase>} */
const database = new Promise((resolve, reject) => {
  const request = indexedDB.open("ottla", 1);
  request.onupgradeneeded = () => request.result.createObjectStore(STORE);
  request.onsuccess = () => resolve(request.result);
  request.onerror = () => reject(request.error);
});
// Each use reports the failure.
database.catch(() => {});

/**
 * Runs a transaction, and gives the result of the request that `act` returns.
 * @template T
 * @param {IDBTransactionMode} mode
 * @param {(store: IDBObjectStore) => IDBRequest<T>} act
 * @returns {Promise<T>}
 */
async function transact(mode, act) {
  const transaction = (await database).transaction(STORE, mode);
  const request = act(transaction.objectStore(STORE));
  // A page that is closing gets no further turn.
  transaction.commit();
  return new Promise((resolve, reject) => {
    transaction.oncomplete = () => resolve(request.result);
    transaction.onabort = () => reject(transaction.error);
  });
}

/** @param {string} subject */
const entriesOf = (subject) => IDBKeyRange.bound([subject], [subject, []]);
/** @returns {number[]} */
const ownIds = () => JSON.parse(sessionStorage.getItem(OWN) ?? "[]");

/**
 * Returns the saved work on a lesson or scenario: this tab's first, then the others' from the newest.
 * Returns nothing if the browser does not answer in time.
 * @param {string} subject
 * @returns {Promise<Work[] | undefined>}
 */
export async function readWork(subject) {
  const read = migrate().then(() => transact("readonly", (store) => store.getAll(entriesOf(subject))));
  /** @type {Entry[] | undefined} */
  const entries = await Promise.race([read, new Promise((resolve) => setTimeout(resolve, PATIENCE_MS))]);
  if (!entries) return undefined;
  const own = ownIds();
  entries.sort((a, b) => own.indexOf(b.work[0]) - own.indexOf(a.work[0]) || b.savedAt - a.savedAt);
  return entries.filter((entry) => entry.version === VERSION).map((entry) => entry.work);
}

/**
 * Saves a world, and deletes the entries that were merged into it.
 * @param {[subject: string, merged: number[], ...work: Work]} saved
 */
export async function writeWork([subject, merged, ...work]) {
  const [id] = work;
  if (!ownIds().includes(id)) sessionStorage.setItem(OWN, JSON.stringify([...ownIds(), id]));
  await transact("readwrite", (store) => {
    for (const other of merged) store.delete([subject, other]);
    return store.put({ version: VERSION, savedAt: Date.now(), work }, [subject, id]);
  });
}

/** @param {string} subject */
export const forgetWork = (subject) => transact("readwrite", (store) => store.delete(entriesOf(subject))).catch(() => {});

/** Moves the one world that 0.1 kept in the session storage, as `1 SUBJECT`, a line break and its recording. */
async function migrate() {
  const [, subject, recording] = /^1 (.*)\n([^\n]+)$/s.exec(sessionStorage.getItem("ottla.work") ?? "") ?? [];
  if (!recording) return;
  await writeWork([subject, [], Math.random(), recording, sessionStorage.getItem("ottla.work.trusted.1") === "true", undefined]);
  sessionStorage.removeItem("ottla.work");
}
