// The implementation is CommonJS, so that `import` and `require` share its state and its error classes.

import client from "./index.cjs";

export const { AlreadyDone, Declined, Denied, Found, InProgress, InvalidRequest, Mismatch, NeedsApproval, NoAnswer, NotConnected, NotFound, NothingDone, once, open, OutcomeUnknown, Refusal, TryLater, Unreachable } = client;
