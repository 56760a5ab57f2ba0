package root

// overview is printed when effectd is run without arguments. Together with the usage error that
// follows it, it must fit on a screen of 24 lines and 80 columns.
const overview = `Usage: effectd <command> [flags]

A gateway for actions that cannot be undone. Each effect is sent at most once.

  demo        See a payment survive a crash, without any setup
  dev         Run a node that keeps your own functions from running twice
  guard       Log an agent's MCP writes, and catch its retries
  init        Create a ledger; add --example for a first operation
  serve       Run the ledger's node
  task open   Open a task with a budget
  submit      Request an effect, such as a payment
  list        List effects, newest first
  approve     Approve a pending effect
  attention   See unfinished work, and how to finish it
  console     Open the web console
  doctor      Find problems and suggest fixes

Run "effectd --help" to list all commands.
Run "effectd <command> --help" for a command's flags and examples.

`
