import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const dir = dirname(process.env.EFFECTD_TEST_ONCE_CASES ?? fileURLToPath(new URL("../../testdata/cases/once.json", import.meta.url)));

/** Reads a file of the cases that all clients share. */
export const readTable = (name) => JSON.parse(readFileSync(join(dir, name), "utf8"));

/** Returns the options that list a class as a case requires. */
export const listing = ({ listed }, type) => ({ [listed === "declined" ? "declined" : "nothingDone"]: listed === "none" ? [] : [type] });
