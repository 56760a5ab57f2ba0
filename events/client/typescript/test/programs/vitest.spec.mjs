import * as vitest from "vitest";
import suite from "./suite.cjs";

// A setup file can install fake timers before the package is loaded.
vitest.vi.useFakeTimers();
const client = await import("@effectd/client");
vitest.vi.useRealTimers();

suite(vitest, vitest.vi, client, await import("@effectd/client/testing"));
