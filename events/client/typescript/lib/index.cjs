"use strict";

const { AlreadyDone, Declined, Denied, InProgress, InvalidRequest, Mismatch, NeedsApproval, NoAnswer, NotConnected, NothingDone, OutcomeUnknown, Refusal, TryLater, Unreachable } = require("./errors.cjs");
const { load } = require("./load.cjs");
const { Found, NotFound } = require("./once/answers.cjs");

const { once } = load(() => require("./once/once.cjs"));
const { open } = load(() => require("./open.cjs"));

module.exports = { AlreadyDone, Declined, Denied, Found, InProgress, InvalidRequest, Mismatch, NeedsApproval, NoAnswer, NotConnected, NotFound, NothingDone, once, open, OutcomeUnknown, Refusal, TryLater, Unreachable };
