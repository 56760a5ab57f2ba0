package root

// overview is printed when effectd is run without arguments. Together with the usage error that
// follows it, it must fit on a screen of 24 lines and 80 columns.
const overview = `Usage: effectd <command> [flags]

A gateway on NATS JetStream for actions that cannot be undone.

  demo        See a payment survive a crash, without any setup
  init        Create a ledger; add --example for a first operation
  serve       Run the ledger's node, which producers reach over NATS
  task open   Give a producer a budget
  submit      Request an effect, which is sent at most once
  watch       Follow the audit log
  history     Show the timeline of an effect
  replay      Show the state at any position of the log
  verify      Check the log, and recompute every decision
  attention   See unfinished work, and how to finish it
  once        Keep your own program from running twice
  guard       Log an agent's MCP writes, and catch its retries
  console     Open the web console
  doctor      Find problems and suggest fixes

Run "effectd --help" for all commands, or "effectd <command> --help" for one.
`
