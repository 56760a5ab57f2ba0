import assert from "node:assert/strict";
import { test } from "node:test";
import * as current from "@effectd/client";
import { node } from "@effectd/client/testing";
import { captureWarnings } from "./fakenode.js";

// The directory of a released client. The effectd in the PATH can have either version.
const directory = process.env.EFFECTD_TEST_RELEASED;
const never = () => assert.fail("the function ran");

test("both versions of the client share their keys", { skip: !directory && "needs a released client: EFFECTD_TEST_RELEASED" }, async (t) => {
  const released = await import(`${directory}/lib/index.js`);
  const warnings = captureWarnings(t);
  t.after((await node()).stop);
  const payload = { at: new Date(0), cents: 5n, lines: [{ note: null }], gone: undefined };
  for (const [name, first, second] of [["forward", released, current], ["backward", current, released]]) {
    for (const [key, value] of [["a/b", "re_1"], [["a/b", "5%", 7], { id: 1 }], [2n ** 60n, undefined]]) {
      await first.once(name, key, payload, () => value);
      assert.deepEqual(await second.once(name, key, payload, never), value);
    }
    await assert.rejects(first.once(name, "lost", {}, () => Promise.reject(new RangeError())), RangeError);
    await assert.rejects(current.once(name, "lost", {}, never, { check: () => current.NotFound }), current.OutcomeUnknown);
    assert.equal(await second.once(name, "lost", {}, never, { check: () => new second.Found("re_0") }), "re_0");
  }
  assert.deepEqual(warnings, []);
});
