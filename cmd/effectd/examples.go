package main

import (
	"fmt"
	"strings"

	"github.com/alecthomas/kong"
)

// A helpExample is a command line, with a sentence that states what it does.
type helpExample struct{ comment, command string }

// helpExamples holds the examples in the help of the most used commands. TestHelpExamplesRun runs them
// in this order on one ledger, which has the operation "note" of `init --example`, and an operation
// "pay" that costs money.
var helpExamples = []helpExample{
	{"Create a ledger with an example operation that publishes notes.", `effectd init --example`},
	{"Run the node until you press Ctrl-C.", `effectd serve`},
	{"Check the files and the running node.", `effectd doctor`},
	{"See whether the ledger is sending effects.", `effectd ledger status`},
	{"Check an operation file before you load it.", `effectd operation check effectd-data/operations/note.yaml`},
	{"Load the files after you have edited the policy or an operation.", `effectd policy apply`},
	{"See which operations can be requested.", `effectd operation list`},
	{"Add an approver who belongs to the group finance.", `effectd user add ann --role approver --group finance`},
	{"Let the producer publish three notes within an hour.", `effectd task open press --budget notes=3 --holder producer --expires 1h`},
	{"Allow USD 5,000 in 30 days, and require approval above USD 500 a day.",
		`effectd task open bills --budget USD=5000 --approve-above USD=500/day --holder producer --expires 30d`},
	{"Raise the total budget. The change is shown before it is made.", `effectd task amend bills --budget USD=7500`},
	{"Publish a note, and wait for the outcome. Repeating the command publishes nothing.",
		`effectd submit -t press -o note --run-id r1 --step hello --wait terminal '{"name":"hello","text":"Hi"}'`},
	{"Request a payment without waiting for it.", `effectd submit -t bills -o pay --run-id march --step rent --wait none '{"invoice":"R-3","amount":140000}'`},
	{"Check a spreadsheet of invoices. Without --dry-run, the command asks and then pays them.",
		`effectd submit --from invoices.csv -t bills -o pay --run-id suppliers --step-column invoice --money amount=USD --dry-run`},
	{"Show an effect by its run and step. An effect ID works too.", `effectd get --run-id r1 --step hello`},
	{"See what happened to an effect, and when.", `effectd history --run-id r1 --step hello`},
	{"See what is waiting for Ann's approval.", `effectd pending --as ann`},
	{"Review an effect and sign it as Ann.", `effectd approve --as ann --run-id march --step rent`},
	{"Refuse an effect, and tell its producer why.", `effectd deny --as ann --run-id march --step sofa --reason "not ordered"`},
	{"Find the effects whose outcome is unknown.", `effectd list --state unknown`},
	{"Find the work that was accepted and not done.", `effectd list --not-done`},
	{"Export the payments of USD 1,000 or more that Ann approved in the last 30 days.", `effectd list --approved-by ann --min-cost USD=1000 --since 30d --csv`},
	{"Send an unknown effect again with the same idempotency key.", `effectd reconcile --run-id march --step water --method resubmit_same_key`},
	{"Record that an unknown payment failed and cost nothing.",
		`effectd settle --run-id march --step power --outcome failed --cost USD=0 --source bank --reference 2026-03/18`},
	{"Record that a payment was returned.", `effectd correct --run-id march --step water --cost USD=0 --source bank --reference 2026-03/21`},
	{"Compare the payments with the bank's statement. Nothing is changed.",
		`effectd match statement.csv -o pay --by step --key-column Reference --amount-column Amount --unit USD`},
	{"Settle the unknown payments that the statement shows, and list the others.",
		`effectd match statement.csv -o pay --by step --key-column Reference --amount-column Amount --settle --write-unknown unknown.csv`},
	{"Record that the bank has confirmed that it received none of the listed payments.",
		`effectd settle --from unknown.csv --outcome no_effect --source bank --reference "ticket 4711"`},
	{"See what is left of a task's budget.", `effectd task get bills`},
	{"List all tasks with their budgets.", `effectd task tree`},
	{"Show the spending per month in Berlin time.", `effectd report --by month --timezone Europe/Berlin`},
	{"Stop sending the effects of one operation.", `effectd pause --operation pay --reason "the bank is down"`},
	{"Lift that pause.", `effectd resume --operation pay`},
	{"Print a link that signs you in, instead of opening a browser.", `effectd console --no-open`},
	{"Close a task, and cancel its unsent effects.", `effectd task close bills --reason "the month has ended"`},
	{"End all access of a user.", `effectd user remove ann`},
	{"Check the whole log.", `effectd verify`},
	{"Preview a configuration in which reads pass and writes need approval. --write saves it.", `effectd guard .mcp.json --trust-hints`},
	{"Preview one in which the edits of the server files need no approval.", `effectd guard .mcp.json --allow 'files/edit_*'`},
	{"Remove the guards.", `effectd guard .mcp.json --undo`},
}

func examplesOf(command *kong.Node) (found []helpExample) {
	for _, x := range helpExamples {
		if strings.HasPrefix(x.command+" ", command.FullPath()+" ") {
			found = append(found, x)
		}
	}
	return found
}

// printHelp prints kong's help, followed by the command's examples. They are never wrapped, so that
// they can be copied.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	command := ctx.Selected()
	if err := kong.DefaultHelpPrinter(options, ctx); err != nil || command == nil || !command.Leaf() {
		return err
	}
	heading := "Examples:\n"
	for _, x := range examplesOf(command) {
		if _, err := fmt.Fprintf(ctx.Stdout, "\n%s  # %s\n  %s\n", heading, x.comment, x.command); err != nil {
			return err
		}
		heading = ""
	}
	return nil
}
