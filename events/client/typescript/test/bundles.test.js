import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createProject, skip } from "./project.js";

// These tests need effectd in the PATH.
describe("one copy of the package", { skip }, () => {
  const project = skip || createProject();
  for (const format of ["source", "cjs", "esm"]) {
    test(format, async () => {
      const { stdout, stderr } = await project.run([format === "source" ? "shop.mjs" : await project.bundle("shop.mjs", format)]);
      assert.deepEqual({ stdout, stderr }, { stdout: "true undefined re_1 re_1 true\n", stderr: "" });
    });
  }
});
