export { AlreadyDone, Declined, Denied, InProgress, InvalidRequest, Mismatch, NeedsApproval, NoAnswer, NothingDone, OutcomeUnknown, Refusal, Unreachable } from "./errors.js";
export { Found, once } from "./once/once.js";
export { open } from "./open.js";
