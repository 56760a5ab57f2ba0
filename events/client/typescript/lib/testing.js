import testing from "./testing.cjs";

export const { node } = testing;
