"use strict";

// The answers that `check` can give.

/** The value that `check` has found at the service. */
class Found {
  /** @param {unknown} value */
  constructor(value) {
    this.value = value;
  }
}

/** The service has no record of the action. `NotFound`, `NotFound()` and `new NotFound()` are the same value. */
function NotFound() {
  return NotFound;
}

module.exports = { Found, NotFound };
