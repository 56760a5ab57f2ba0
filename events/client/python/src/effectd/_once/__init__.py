"""`effectd.once`, which runs the user's own function at most once for each key.

Invariants:

O1  The function runs only after a grant for this call's secret, at most once, in the caller's own
    thread or task, and with arguments that still match the payload.
O2  "Nothing done" is reported only if the function has not started, or if its own exception proves
    it and no nested call may have been performed.
O3  Once the function has ended, the caller gets its value or its exception. A result that cannot be
    stored, or a report that fails, causes only a warning.
O4  An interruption stops new work, but not the report.
O5  A result is stored only if a repeat would rebuild an equal value.
O6  Different texts in the fields of a key give different keys.
O7  A call talks to one ledger. Connections, threads and claims never cross a fork.
O8  An unknown call reports a complete ending only if its function has raised an exception of its
    own, and nothing that it has started is known to go on.
O9  Signs of life depend on neither the function's thread nor its event loop, and end with the call.
O10 A connection error proves nothing after an observed send, or another connection that was not
    seen to fail. NotConnected also needs the failed connection to have been watched within the
    call, because seeing nothing proves nothing.
O11 Evidence overrules the function, and comes before O3: a returned HTTP response that is not 2xx
    is no success, nor is a return before the action's response, and no exception frees a key while
    an observed request may have acted.
"""
