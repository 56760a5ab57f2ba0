import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import { node } from "@effectd/client/testing";
import { createProject, skip } from "./project.js";

// nock 15 needs Node 22.
const recentNode = Number.parseInt(process.versions.node) < 22 ? process.env.EFFECTD_TEST_NODE22 : undefined;

// These tests need effectd in the PATH.
describe("a user's tests", { skip }, () => {
  const project = skip || createProject();
  const program = (name, file) => join(dirname(project.require.resolve(`${name}/package.json`)), file);

  test("run under Jest without configuration", async () => {
    writeFileSync(join(project.dir, "package.json"), "{}");
    const { stderr } = await project.run([program("jest", "bin/jest.js"), "jest.spec"]);
    assert.match(stderr, /3 passed/);
  });

  test("run under Vitest", async () => {
    const { stdout } = await project.run([program("vitest", "vitest.mjs"), "run", "--no-color", "vitest.spec"]);
    assert.match(stdout, /3 passed/);
  });

  test("block the function's requests, but not the library's", async (t) => {
    t.after((await node()).stop);
    for (const name of ["nock", "nock13", "msw"]) {
      for (const when of ["before", "after"]) {
        const { stdout, stderr } = await project.run(["mocked.cjs", name, when], recentNode);
        assert.equal(stdout, "true\n", `${name}, ${when}`);
        assert.doesNotMatch(stderr, /EffectdWarning/);
      }
    }
  });
});
