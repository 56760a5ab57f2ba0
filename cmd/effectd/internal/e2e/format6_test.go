package e2e

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/format6.tgz was created by effectd 0.6.0 (commit bd5ffd48). It contains:
//
//	ledger/        a data directory in log format 6, with its projection, anchor, keys and denials
//	backup/        the ledger's continuous backup, with a keyring under format4RootKey
//	log.jsonl.zst  an export of the log
//	passports/     passports, named after their steps
//	performed      the key of each run of format6Program
//	*.json         saved output from 0.6.0 for effects, attention, denials, the task, the report, operations and the audit
//
// Each operation has a run of its own name. No effect is waiting to be sent. The operation "pay" has
// a business key, and "keyless" has none. Both have these steps, whose invoices have the same names:
//
//	paid, unknown              succeeded, and unclassified
//	declined, dismissed        failed at no cost, and then left or dismissed
//	replaced, replaced-unsent  declined or waiting for approval, and then replaced with an amount of 600
//	retried, retryable         rate limited, and then retried by an operator or left
//	returned                   corrected to no cost; in "pay", with --release-key
//	duplicate, queued          only in "pay": refused because of "paid", and requested through the queue
//	denial, denial-dismissed   queued requests for an unknown task, one in each operation
//
// The other operations have these steps:
//
//	trying  kept-trying, withdrawn         paid by the node's third attempt, and withdrawn before its second
//	ended   policy-ended, policy-approval  a later policy denied the second attempt, or required approval for the first
//	held    failing, waited, holding       started a hold, was sent after `resume`, and started a hold that remains
//	job     done, unknown, freed           keys of `once` whose program exited with 0, 1 and --nothing-done
//	        settled, second                unknown and settled as no_effect, and freed and then done

// format6Program is the script that `once` ran for the fixture. Its only argument is the key.
const format6Program = `echo "$0" >> performed; exit $(cat code)`

// A ledger created by version 0.6.0 verifies as before. After the upgrade, its replies include
// all that version 0.6.0 returned, and its steps, business keys and keys of `once` match as before.
func TestFormat6LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "format6.tgz", checkFormat6Ledger)
}

// A fixtureLedger is an unpacked fixture.
type fixtureLedger struct {
	*testing.T
	dir string
}

func (l fixtureLedger) do(args ...string) cmdResult {
	l.Helper()
	return invocation{dir: l.dir}.run(l.T, append(args, "--data", "ledger")...)
}

func checkFormat6Ledger(t *testing.T, dir string) {
	l := fixtureLedger{t, dir}
	wantSavedAudit(t, dir)
	wantSavedAudit(t, dir, "--export", "log.jsonl.zst")
	wantSavedAudit(t, dir, "--export", "backup/log.jsonl")
	for _, step := range []string{"replaced", "retried", "dismissed", "returned", "kept-trying", "policy-ended", "done"} {
		l.do("verify", "--passport", filepath.Join(dir, "passports", step+".json")).want(t, 0)
	}

	node := withRootKey(format4RootKey).serve(t, filepath.Join(dir, "ledger"))
	l.do("ledger", "upgrade").want(t, 0)
	if s := decodeJSON[wire.Status](t, l.do("ledger", "status", "--json")); s.Format != events.NewestLogFormat || !s.Trusted {
		t.Errorf("format %d, trusted %t, want format %d, trusted", s.Format, s.Trusted, events.NewestLogFormat)
	}
	l.wantSavedReplies(43, 11)
	l.wantSavedAttention()
	l.wantSameSteps()
	l.wantSameOnceKeys()
	stopNode(t, node)
	l.do("verify").want(t, 0)
	l.do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

func (l fixtureLedger) wantSavedReplies(effects, notDoneSteps int) {
	t := l.T
	stepOf := func(x map[string]any) string { return x["run_id"].(string) + "/" + x["causal_id"].(string) }
	for _, was := range readSavedEffects(t, filepath.Join(l.dir, "effects.json"), effects) {
		id := was["effect_id"].(string)
		wantSubset(t, stepOf(was), was, decodeMap(t, l.do("get", "--json", id)))
		l.do("verify", "--passport", writeTempFile(t, "passport.json", l.do("export", "--effect", id).want(t, 0).out)).want(t, 0)
	}
	notDone := readSavedEffects(t, writeTempFile(t, "listed.json", l.do("list", "--not-done", "--json").out), notDoneSteps)
	for i, was := range readSavedEffects(t, filepath.Join(l.dir, "not-done.json"), notDoneSteps) {
		wantSubset(t, "not done: "+stepOf(was), was, notDone[i])
	}
	for file, command := range map[string][]string{"office.json": {"task", "get", "office"}, "report.json": {"report", "--by", "task"},
		"keys.json": {"keys"}, "operations.json": {"operation", "list"}, "denials.json": {"denials"}} {
		var was map[string]any
		readJSON(t, filepath.Join(l.dir, file), &was)
		wantSubset(t, file, was, decodeMap(t, l.do(append(command, "--json")...)))
	}
}

// readSavedAttention omits the wording of the items, which may change.
func (l fixtureLedger) readSavedAttention() (was map[string]any) {
	readJSON(l.T, filepath.Join(l.dir, "attention.json"), &was)
	for _, item := range was["items"].([]any) {
		delete(item.(map[string]any), "message")
		delete(item.(map[string]any), "remedy")
	}
	return was
}

// wantSavedAttention checks that the same work needs attention as in a release before 0.9.0.
func (l fixtureLedger) wantSavedAttention() {
	was := l.readSavedAttention()
	for _, item := range was["items"].([]any) {
		correctChoicesOfDecline(item.(map[string]any))
	}
	wantSubset(l.T, "attention.json", was, decodeMap(l.T, l.do("attention", "--json").want(l.T, 1)))
}

// correctChoicesOfDecline amends a saved item whose first choice sent a declined request again as it was.
func correctChoicesOfDecline(item map[string]any) {
	choices, _ := item["choices"].([]any)
	if item["cause"] != "failed" || len(choices) == 0 {
		return
	}
	choices[0].(map[string]any)["text"] = "if the cause is fixed at the service, request it again unchanged"
	item["choices"] = append([]any{map[string]any{"verb": "effect.submit", "replace": true,
		"text": "if a value was wrong, its producer can replace it: submit the request again with --replace"}}, choices...)
}

// wantSameSteps requests old steps and invoices again. Nothing is admitted, so nothing is sent.
func (l fixtureLedger) wantSameSteps() {
	prepare := func(operation, step, invoice, amount string) wire.Effect {
		l.Helper()
		return decodeJSON[wire.Effect](l.T, l.do("prepare", "--json", "-t", "office", "-o", operation, "--run-id", operation, "--step", step,
			`{"invoice":"`+invoice+`","amount":`+amount+`}`).want(l.T, 0))
	}
	for _, c := range []struct{ operation, step, amount string }{
		{"keyless", "paid", "700"}, {"keyless", "declined", "700"}, {"keyless", "dismissed", "700"}, {"keyless", "returned", "700"},
		{"keyless", "retried", "700"}, {"keyless", "replaced", "600"}, {"keyless", "replaced-unsent", "600"},
		{"pay", "declined", "700"}, {"pay", "queued", "700"}, {"trying", "kept-trying", "700"}, {"trying", "withdrawn", "700"},
	} {
		if x := prepare(c.operation, c.step, c.step, c.amount); !x.Repeat {
			l.Errorf("repeating the step %s/%s created effect %s, want a repeat", c.operation, c.step, x.EffectID)
		}
	}
	for want, invoices := range map[events.Reason][]string{
		events.ReasonDuplicate: {"paid", "unknown", "retried", "replaced", "replaced-unsent", "queued"},
		"":                     {"declined", "dismissed", "returned", "denial"},
	} {
		for _, invoice := range invoices {
			if x := prepare("pay", invoice+" again", invoice, "700"); x.Reason != want {
				l.Errorf("a new step for the invoice %s has the refusal %q, want %q", invoice, x.Reason, want)
			}
		}
	}
}

// wantSameOnceKeys checks that only the freed keys run their program again.
func (l fixtureLedger) wantSameOnceKeys() {
	once := func(key, program string) cmdResult {
		l.Helper()
		return invocation{dir: l.dir}.run(l.T, "once", "job", key, "--data", "ledger", "--task", "office", "--", "sh", "-c", program, key)
	}
	writeFileInDir(l.T, l.dir, "code", "0\n")
	writeFileInDir(l.T, l.dir, "performed", "")
	for range 2 {
		for _, key := range []string{"done", "second", "freed", "settled"} {
			once(key, format6Program).want(l.T, 0)
		}
		once("unknown", format6Program).want(l.T, 3)
	}
	once("done", "true").want(l.T, 1).wantStderr(l.T, "another command line")
	if got, want := strings.Fields(readFile(l.T, filepath.Join(l.dir, "performed"))), []string{"freed", "settled"}; !slices.Equal(got, want) {
		l.Errorf("the program ran for the keys %v, want %v", got, want)
	}
}

// A backup made by version 0.6.0 and the root key are enough to restore the ledger.
func TestFormat6BackupRestores(t *testing.T) {
	t.Parallel()
	checkBackupRestores(t, "format6.tgz")
}
