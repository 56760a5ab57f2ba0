// A shop's tests, which run under Jest and Vitest.
const { cpSync, mkdirSync, rmSync } = require("node:fs");

module.exports = ({ afterAll, afterEach, beforeAll, expect, test }, mocks, { InProgress, NothingDone, once, TryLater }, { node }) => {
  let ledger;
  beforeAll(async () => void (ledger = await node()), 60_000);
  afterEach(() => void mocks.useRealTimers());
  afterAll(() => ledger.stop(), 60_000);

  test("a repeat returns an equal value, over HTTP and NATS", async () => {
    const refund = { id: "re_1", lines: [1] };
    await once("refund", "r-1", { cents: 1 }, () => refund);
    for (const connect of [undefined, { data: ledger.data, user: "producer" }]) {
      expect(await once("refund", "r-1", { cents: 1 }, () => "again", { connect })).toStrictEqual(refund);
    }
  }, 60_000);

  test("a call waits and retries under fake timers", async () => {
    let started, finish;
    const hasStarted = new Promise((resolve) => (started = resolve));
    mocks.useFakeTimers();
    const first = once("refund", "r-2", {}, () => new Promise((_, reject) => started((finish = reject))));
    await hasStarted;
    const error = await once("refund", "r-2", {}, () => "ran", { wait: 100 }).catch((error) => error);
    expect([error instanceof InProgress, error instanceof TryLater]).toEqual([true, true]);
    finish(new NothingDone());
    await expect(first).rejects.toThrow(NothingDone);
  }, 60_000);

  test("discovering the project's ledger causes a warning", async () => {
    const warn = mocks.spyOn(process, "emitWarning").mockImplementation(() => {});
    mkdirSync("effectd-data");
    for (const file of ["node.json", "token"]) cpSync(`${ledger.data}/${file}`, `effectd-data/${file}`);
    delete process.env.EFFECTD_URL;
    mocks.useFakeTimers(); // a call without a node must still end
    await expect(once("refund", "r-3", {}, () => "ran")).rejects.toThrow(/is a copy.*effectd dev/);
    rmSync("effectd-data", { recursive: true });
    expect(warn.mock.calls.map(([text]) => text)).toEqual([expect.stringContaining("@effectd/client/testing")]);
  }, 60_000);
};
