package root

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// A HelpExample is a command line, with a sentence that states what it does.
type HelpExample struct{ comment, Command string }

// WalkthroughExamples holds the help examples that build on each other. TestHelpExamplesRun runs them
// in this order on one ledger, which has the operation "note" of `init --example`, and an operation
// "pay" that costs money.
var WalkthroughExamples = []HelpExample{
	{"Create a ledger with an example operation that publishes notes.", `effectd init --example`},
	{"Run the node until you press Ctrl-C.", `effectd serve`},
	{"Check the files and the running node.", `effectd doctor`},
	{"See whether the ledger is sending effects.", `effectd ledger status`},
	{"See whether any work was left undone.", `effectd attention`},
	{"Check an operation file before you load it.", `effectd operation check effectd-data/operations/note.yaml`},
	{"Load the files after you have edited the policy or an operation.", `effectd policy apply`},
	{"See which operations can be requested.", `effectd operation list`},
	{"Add an approver who belongs to the group finance.", `effectd user add ann --role approver --group finance`},
	{"Print the commands that give the nats tool a context for each user.", `effectd user list --nats-contexts`},
	{"Let the producer publish three notes within an hour.", `effectd task open press --budget notes=3 --holder producer --expires 1h`},
	{"Allow USD 5,000 in 30 days, and require approval above USD 500 a day.",
		`effectd task open bills --budget USD=5000 --approve-above USD=500/day --holder producer --expires 30d`},
	{"Raise the total budget. The change is shown before it is made.", `effectd task amend bills --budget USD=7500`},
	{"Publish a note, and wait for the outcome. Repeating the command publishes nothing.",
		`effectd submit -t press -o note --run-id r1 --step hello --wait terminal '{"name":"hi","text":"Hi"}'`},
	{"Prepare a note without publishing it.", `effectd prepare -t press -o note --run-id r2 --step news '{"name":"news","text":"Soon"}'`},
	{"Let a prepared effect be sent.", `effectd admit --run-id r2 --step news`},
	{"Cancel your own request before it is sent.", `effectd withdraw --run-id r3 --step draft --reason "wrong text"`},
	{"Cancel another user's request before it is sent.", `effectd revoke --run-id r3 --step rumor --reason "not confirmed"`},
	{"Cancel a run and its unsent effects.", `effectd run cancel r3 --reason "the launch is postponed"`},
	{"Record that a run has succeeded.", `effectd run finish r1 succeeded`},
	{"Save the proof that an effect was admitted.", `effectd receipt --run-id r1 --step hello --out receipt.json`},
	{"Request a payment without waiting for it.", `effectd submit -t bills -o pay --run-id march --step rent --wait none '{"invoice":"R-3","amount":140000}'`},
	{"Check a spreadsheet of invoices. Without --dry-run, the command asks and then pays them.",
		`effectd submit --from invoices.csv -t bills -o pay --run-id suppliers --step-column invoice --money amount=USD --dry-run`},
	{"List the rows that a bad file has stopped. Without --dry-run, the command asks and then pays them.",
		`effectd submit --from invoices.csv -t bills -o pay --run-id suppliers --step-column invoice --money amount=USD --replace --revert --dry-run`},
	{"Show an effect by its run and step. An effect ID works too.", `effectd get --run-id r1 --step hello`},
	{"See what happened to an effect, and when.", `effectd history --run-id r1 --step hello`},
	{"See the events of all steps of a run, in order.", `effectd history --run-id r1`},
	{"See what was not routine in the last day, such as a new policy.", `effectd history --since 1d --changes`},
	{"See what is waiting for Ann's approval.", `effectd pending --as ann`},
	{"Review an effect and sign it as Ann.", `effectd approve --as ann --run-id march --step rent`},
	{"Refuse an effect, and tell its producer why.", `effectd deny --as ann --run-id march --step sofa --reason "not ordered"`},
	{"Find the effects whose outcome is unknown.", `effectd list --state unknown`},
	{"Export everything for one customer, with the invoice numbers.", `effectd list --field customer=cus_42 --csv --show-field invoice`},
	{"Find the effects that need attention.", `effectd list --attention`},
	{"Send the payments that expired during an outage.", `effectd retry --operation pay --cause expired`},
	{"Request the declined payments again, once the account has funds.", `effectd retry --replace --operation pay --cause failed`},
	{"Stop reporting the declined payments.", `effectd dismiss --operation pay --cause failed --reason "the supplier will send new invoices"`},
	{"Export the payments of USD 1,000 or more that Ann approved in the last 30 days.", `effectd list --approved-by ann --min-cost USD=1000 --since 30d --csv`},
	{"Send an unknown effect again with the same idempotency key.", `effectd reconcile --run-id march --step water --method resubmit_same_key`},
	{"Accept that an outcome is unknown. You can still settle it later.",
		`effectd acknowledge --run-id march --step power --reason "the bank is investigating"`},
	{"Record that an unknown payment failed and cost nothing.",
		`effectd settle --run-id march --step power --outcome failed --cost USD=0 --source bank --reference 2026-03/18`},
	{"Record that a payment was returned less a fee, so that it can be paid again.",
		`effectd correct --run-id march --step water --cost USD=0.25 --release-key --source bank --reference 2026-03/21`},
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
	{"Refuse all further requests for version 1 of an operation. This cannot be undone.", `effectd operation retire note 1`},
	{"Replace Ann's key, and accept the previous key for another day.", `effectd user rotate ann --grace 24h`},
	{"Create a token that expires in 30 days.", `effectd user token producer --expires 30d`},
	{"List the IDs of a user's tokens.", `effectd user remove-token producer`},
	{"List the IDs of Ann's passkeys.", `effectd user remove-passkey ann`},
	{"End all access of a user.", `effectd user remove ann`},
	{"Update the local files after another node has changed the policy.", `effectd policy fetch`},
	{"Replace the key that signs the log's heads.", `effectd keys rotate heads`},
	{"Switch to the newest log format after you have upgraded every node.", `effectd ledger upgrade`},
	{"Export the log to a compressed file. Repeating the command appends the new entries.", `effectd export --out log.jsonl.zst`},
	{"Get a step's timeline from an export, without a node.", `effectd history --export log.jsonl.zst --run-id r1 --step hello`},
	{"Find what was unknown an hour ago, from an export.", `effectd list --export log.jsonl.zst --state unknown --as-of 1h`},
	{"Show what each operation cost per month, from an export.", `effectd report --export log.jsonl.zst --by month,operation`},
	{"Print the events of the first 10 entries.", `effectd watch --until 10`},
	{"Print the events of a run as JSON, from an export.", `effectd watch --export log.jsonl.zst --run-id r1 --json`},
	{"Show the ledger's state after entry 10.", `effectd replay --until 10`},
	{"Show a step and its task as of the end of an export.", `effectd replay --export log.jsonl.zst --run-id r1 --step hello`},
	{"See what changed in the last hour.", `effectd diff 1h`},
	{"See what changed between two positions.", `effectd diff 4 10.0`},
	{"Write the alert rules and the dashboard to a directory.", `effectd monitoring --out monitoring`},
	{"Check the whole log.", `effectd verify`},
	{"Preview a configuration in which reads pass and writes need approval. --write saves it.", `effectd guard .mcp.json --trust-hints`},
	{"Preview one in which the edits of the server files need no approval.", `effectd guard .mcp.json --allow 'files/edit_*'`},
	{"Remove the guards.", `effectd guard .mcp.json --undo`},
}

// standaloneExamples holds the help examples that need their own setup, such as a stopped node, a
// backup or another server. The tests parse them, but do not run them.
var standaloneExamples = []HelpExample{
	{"Explore the web console with sample data.", `effectd demo --console`},
	{"Run this project's node. The first start creates effectd-data.", `effectd dev`},
	{"Run a node for a test, and print its address and token.", `effectd dev --temporary --json`},
	{"Guard the servers of all your MCP clients. Reads pass, and writes are allowed and logged.", `effectd guard --all --allow '*' --trust-hints --write`},
	{"Stop the background node of guard.", `effectd stop`},
	{"Send December's invoices. Repeating the command sends nothing.", `effectd once invoices 2026-12 -- ./send-invoices.sh`},
	{"Offer an agent the operations that the strict profile allows, on standard input and output.", `effectd mcp --task bills`},
	{"Offer every operation, including those whose outcome may stay unknown.", `effectd mcp --task press --profile ordinary`},
	{"Review a moved or restored ledger. Nothing is changed.", `effectd ledger confirm-place --show`},
	{"After a restore that lost entries, allow payments again, except those that the service has made.",
		`effectd ledger confirm-place --allow pay --already-sent sent.txt`},
	{"Start without a lost backup. If the disk was rolled back, effects can then be sent twice.", `effectd ledger forget-mark backup`},
	{"Restart the node after you have fixed the problem that stopped its writes.", `effectd ledger restart`},
	{"Resume writes after you have checked that the system time is correct.", `effectd ledger confirm-clock`},
	{"Generate an operation file for one endpoint of an API.",
		`effectd operation import --openapi openapi.json --only PostRefunds --out drafts`},
	{"Send real requests to test an operation file, which must point to the service's sandbox.",
		`effectd operation probe pay.yaml --payload @one.json --other-payload @two.json --yes`},
	{"Create a link with which Ann registers a passkey.", `effectd user invite ann`},
	{"Remove one of them by a prefix of its ID.", `effectd user remove-passkey ann dGhlIGlk`},
	{"Revoke a token that is stored in a file.", `effectd user remove-token producer "$(cat producer.token)"`},
	{"Erase a finished effect's protected payload and responses. This cannot be undone.",
		`effectd payload shred --run-id march --step rent --reason "erasure request"`},
	{"Erase the data of every finished effect whose exposed field has this value.", `effectd payload shred --field to=alice`},
	{"Inject faults into payments to a built-in service, and save the report.", `effectd chaos --out report.json`},
	{"Follow the results of one operation until you press Ctrl-C.", `effectd watch --operation pay --type settled,unknown`},
	{"Check that the log extends the last head that this witness accepted.",
		`effectd witness --key "$(cat ledger.pub)" --state witness.json --once`},
	{"Create the data directory of a second node.", `effectd join --data second --nats tls://nats.example.com:4222 --nkey ledger.nk`},
	{"Print the configuration of a server that stores its streams in /var/lib/nats.", `effectd nats-config --store /var/lib/nats`},
	{"Move a ledger whose node is stopped.", `effectd move --to /srv/effectd`},
	{"Restore a damaged store from an export.", `effectd recover --export log.jsonl.zst`},
	{"Restore a lost ledger into an empty directory. Set EFFECTD_ROOT_KEY_FILE first.",
		`effectd recover --data restored --from s3://backups/effectd --accept-loss`},
	{"Keep a spare up to date, so that a restore into its directory is fast.", `effectd recover --data spare --from s3://backups/effectd --spare`},
	{"Rebuild the projection of a stopped node.", `effectd rebuild`},
	{"Prepare the log for archiving. First set archive.dir in effectd.yaml, and stop every node.", `effectd archive enable`},
	{"Archive the entries that are older than 30 days.", `effectd archive run --keep 30d`},
	{"Put the original servers back into the client's configuration.", `effectd unwrap .mcp.json`},
	{"Measure sends to a local HTTPS service, with 64 effects in flight.", `effectd bench --service https --in-flight 64`},
}

// HelpExamples returns the examples of all commands.
func HelpExamples() []HelpExample { return slices.Concat(WalkthroughExamples, standaloneExamples) }

// ExamplesOf returns the examples that a command's help shows.
func ExamplesOf(command *kong.Node) (found []HelpExample) {
	for _, x := range HelpExamples() {
		if strings.HasPrefix(x.Command+" ", command.FullPath()+" ") {
			found = append(found, x)
		}
	}
	return found
}

// printHelp prints kong's help, followed by the command's examples. They are never wrapped, so that
// they can be copied.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	command := ctx.Selected()
	if command != nil { // kong shows the groups in the order of their first flags
		slices.SortStableFunc(command.Flags, func(a, b *kong.Flag) int { return flagGroupIndex(a) - flagGroupIndex(b) })
	}
	if err := kong.DefaultHelpPrinter(options, ctx); err != nil || command == nil || !command.Leaf() {
		return err
	}
	heading := "Examples:\n"
	for _, x := range ExamplesOf(command) {
		if _, err := fmt.Fprintf(ctx.Stdout, "\n%s  # %s\n  %s\n", heading, x.comment, x.Command); err != nil {
			return err
		}
		heading = ""
	}
	return nil
}
