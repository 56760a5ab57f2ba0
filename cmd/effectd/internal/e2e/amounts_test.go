package e2e

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestMoneyIsReadAndShownInItsCurrency(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	id := b.pay("a", "a", http.StatusCreated)
	for _, view := range []string{"list", "get " + id, "history " + id, "task get shop", "task tree", "report", "list --as-of 0s", "diff 1"} {
		if r := b.do(strings.Fields(view)...).want(t, 0).wantStdout(t, "USD 50.00"); strings.Contains(r.out, " 5000") {
			t.Errorf("%s shows cents, want only dollars:\n%s", view, r.out)
		}
	}
	b.do("task", "amend", "shop", "-b", "USD=10").want(t, 1).wantStderr(t, "must be at least USD 50.00", "is the new total")
	b.do("task", "amend", "shop", "-b", "USD 100,000.00", "--limit", "USD 1,000.00 in any 1.5d for each resource,effects=9/day").want(t, 0).
		wantStderr(t, "USD 1,000.00 → USD 100,000.00 (100 times as much)", "none → USD 1,000.00").wantStdout(t, "USD 1,000.00 in any 36h for each resource")
	if got := decodeJSON[wire.Task](t, b.do("task", "get", "shop", "--json")); got.Budgets["usd_cents"].Max != 10_000_000 || len(got.Limits) != 2 || got.Limits[0].Max != 100_000 {
		t.Errorf("task = %+v, want a budget of 10000000 and a first limit of 100000", got)
	}
	b.do("task", "amend", "shop", "--limit", "USD=5/1m", "--remove-limit", "USD/36h/resource").want(t, 0).wantStderr(t, "1m is read as 1 minute", "USD 1,000.00 → none")
	for flags, want := range map[string]string{
		"-b USD=1,50":       "not a valid amount",
		"-b usd_cents=1.50": "USD=1.50 or usd_cents=150", "-b JPY=1": "no unit", "--limit USD=5/1M": "30d", "--expires 1y": "365d",
	} {
		b.do(append([]string{"task", "open", "other"}, strings.Fields(flags)...)...).want(t, 2).wantStderr(t, want)
	}
	b.do("task", "open", "twice", "-b", "USD=1", "-b", "usd_cents=2", "--json").want(t, 0).wantStdout(t, `"max":2,`).wantStderr(t, "USD 0.02 replaces USD 1.00")
}

// A declared exponent differs from the one that the unit's name suggests, so a command must ask.
func TestDeclaredCurrencyIsUsedWithAndWithoutANode(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string {
		return text + "\nunits: {eur_cents: {currency: EUR, exponent: 4}}\nfeed_age: 30d\npayload_keep: 6m\n"
	})
	forgetRetention(t, dir)
	node := serve(t, dir)
	effectd(t, "task", "open", "t", "-b", "EUR=1.5", "--data", dir).want(t, 0).wantStdout(t, "EUR 1.5000")
	effectd(t, "task", "get", "t", "--json", "--data", dir).want(t, 0).wantStdout(t, `"max":15000`)
	if r := effectd(t, "doctor", "--data", dir).wantStdout(t, "payload_keep: 6m is read as 6 minutes", " rules "); strings.Contains(r.out, " law ") {
		t.Errorf("doctor prints the label law, want rules:\n%s", r.out)
	}
	node.interrupt()
	node.wait(t)
	effectd(t, "task", "get", "t", "--as-of", "0s", "--data", dir).want(t, 0).wantStdout(t, "EUR 1.5000")
}

// A limit in the wrong one of two units would let every payment through.
func TestSharedCurrencyDoesNotSelectAUnit(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string {
		return text + "\nunits: {usd_micros: {currency: USD, exponent: 6}, euros: {currency: EUR, exponent: 0}}\n"
	})
	serve(t, dir)
	for _, command := range []string{"task open t -b USD=1", "task open t --limit USD=50/day", "list --min-cost USD=1"} {
		effectd(t, append(strings.Fields(command), "--data", dir)...).want(t, 2).wantStderr(t, "both usd_cents and usd_micros")
	}
	effectd(t, "task", "open", "t", "-b", "EUR=7", "--json", "--data", dir).want(t, 0).wantStdout(t, `"euros":{`)
}

func TestDoctorWarnsIfNobodyMayCorrect(t *testing.T) {
	t.Parallel()
	const warning = "none may correct a cost"
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	for policy, want := range map[string]bool{
		`permit (principal in Role::"operator", action in [Action::"observe", Action::"settle"], resource);`: true,
		`permit (principal in Role::"operator", action in [Action::"settle", Action::"correct"], resource);`: false,
		`permit (principal, action, resource); forbid (principal, action == Action::"correct", resource);`:   false,
		`permit (principal, action, resource);`: false,
	} {
		editFile(t, filepath.Join(dir, "policy.cedar"), func(string) string { return policy })
		if out := effectd(t, "doctor", "--data", dir).out; strings.Contains(out, warning) != want {
			t.Errorf("%s\ndoctor prints:\n%s\nwant the warning: %t", policy, out, want)
		}
	}
}

func TestDoctorWarnsAboutUnknownGroupAndSecret(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	effectd(t, "user", "add", "ann", "--role", "approver", "--group", "finance", "--data", dir).want(t, 0)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string {
		return text + "\nnotify: {url: 'http://127.0.0.1:1', groups: [main/finance, main/finanace]}\n" +
			"console: {oidc: {issuer: 'http://127.0.0.1:1', client_id: a, client_secret: NO_SUCH_SECRET}}\n"
	})
	if r := effectd(t, "doctor", "--data", dir).wantStdout(t, "group main/finanace", "looks like the name of a secret"); strings.Contains(r.out, "group main/finance") {
		t.Errorf("doctor prints:\n%s\nwant no warning about main/finance", r.out)
	}
}

func TestFinanceFindsAndExportsApprovedPayments(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk)
	b.do("task", "amend", "shop", "--approve-above", "USD=50/30d").want(t, 0)
	lost := b.pay("a", "a", http.StatusBadGateway)
	b.do(withEvidence("po_1279", "settle", lost, "--outcome", "failed", "--cost", "USD=0.50", "--yes")...).want(t, 0)
	approved := b.ask("b", "b")
	b.do("approve", approved, "--yes").want(t, 0)
	b.do("get", approved, "--wait", "terminal", "--timeout", "1m").want(t, 0)
	for flags, want := range map[string]string{"--approved-by main/approver": approved, "--min-cost USD=0.51": approved, "--search PO_1279": lost} {
		for _, asOf := range []string{"", " --as-of 0s"} {
			if got := decodeJSON[wire.List[wire.Effect]](t, b.do(strings.Fields("list --json "+flags+asOf)...)).Items; len(got) != 1 || string(got[0].EffectID) != want {
				t.Errorf("list %s%s = %d effects, want only %s", flags, asOf, len(got), want)
			}
		}
	}
	b.do("list", "--csv").want(t, 0).wantStdout(t, "approvers,evidence_reference,currency,amount_spent,amount_held,amount_requested,key_sent,sent_at,settled_at,corrected_at,fate,unchanged_since\r\n", `"approver",,"USD",50.00,0.00,50.00`, `"po_1279","USD",0.50,0.00,50.00`)
	zone, err := cli.ParseZone("Pacific/Kiritimati")
	if err != nil {
		t.Fatal(err)
	}
	day := b.get(approved).Receipt.CommittedAt.Time().In(zone).Format("2006-01-02")
	b.do("report", "--by", "day", "--since", day, "--timezone", zone.String()).want(t, 0).wantStdout(t, day)
	b.do("report", "--timezone", "Berlin").want(t, 2).wantStderr(t, "Europe/Berlin")
}

// A report counts a payment when it is admitted, so an export that starts after the request lacks it,
// like one that has been collected.
func TestExportNamesSpendingThatItLacks(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b := openBooks(t, "", producersMayAsk)
	b.do("task", "amend", "shop", "--approve-above", "USD=1/day").want(t, 0)
	id := b.ask("a", "a")
	b.do("approve", id, "--yes").want(t, 0)
	b.do("get", id, "--wait", "terminal", "--timeout", "1m").want(t, 0)
	since := b.get(id).Receipt.CommittedAt.String()
	for _, filter := range []string{"", "--task shop", "--task shop --subtasks", "--operation pay", "--task shop --user producer"} {
		args := strings.Fields("list --csv " + filter)
		b.do(append(args, "--since", since)...).want(t, 0).wantStderr(t, "this file lacks USD 50.00")
		if r := b.do(args...).want(t, 0); r.err != "" {
			t.Errorf("the complete export %v has the note %q, want none", args, r.err)
		}
	}
	b.do("task", "open", "top", "-b", "usd_cents=9000", "--holder", "producer").want(t, 0)
	b.do("task", "open", "part", "--parent", "top", "-b", "usd_cents=9000", "--holder", "producer").want(t, 0)
	b.do("submit", "-t", "part", "-o", "pay", "--run-id", "other", "--causal-id", "b", "--wait", "terminal", `{"invoice":"b","amount":5000}`).want(t, 0)
	for _, filter := range []string{"--task top", "--task part", "--user operator"} {
		if r := b.do(strings.Fields("list --csv "+filter)...).want(t, 0); strings.Contains(r.err, "lacks") {
			t.Errorf("the complete export %s has the note %q, want no gap", filter, r.err)
		}
	}
}

func TestEmptyListNamesItsCause(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.do("task", "open", "part", "--parent", "shop", "-b", "USD=100", "--holder", "producer").want(t, 0)
	b.do("submit", "-t", "part", "-o", "pay", `{"invoice":"a","amount":1}`).want(t, 0)
	for flags, want := range map[string]string{
		"--task shop": "add --subtasks", "--task shpo": "no task shpo", "--operation pya": "the operations are: pay", "-o json": "--json",
		"--user nobody": "no user nobody", "--approved-by producer": "has the role producer", "--min-cost usd=1": "unit usd",
		"--resource invoice": "--search", "--run-id nope": "--run-id nope", "--since 1h --until 2h": "time range is empty",
		"--since 2099-01-01T08:00 --timezone Europe/Berlin": "in the future",
		"--as-of 0s -o pya": "no operation pya", "--state settled --state refused": "--state is given more than once",
	} {
		b.do(strings.Fields("list "+flags)...).want(t, 0).wantStdout(t, "no effects").wantStderr(t, want)
	}
	b.do("list", "--task", "shop", "--subtasks").want(t, 0).wantStdout(t, "invoice/a")
	b.do("list", "--state", "succeeded").want(t, 2).wantStderr(t, "use --outcome")
	b.do("reconcile", "--all", "-o", "pya").want(t, 0).wantStderr(t, "no operation pya")
	if r := b.do("list", "--state", "refused", "-o", "pay", "--task", "part").want(t, 0); r.err != "" {
		t.Errorf("a list with valid filters has the note %q, want none", r.err)
	}
}

func TestApproverIsWarnedBeforeSigning(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk)
	editFile(t, filepath.Join(b.dir, "effectd.yaml"), func(text string) string { return text + "\npermit_ttl: 5m\n" })
	b.do("policy", "apply").want(t, 0)
	b.do("task", "amend", "shop", "--approve-above", "USD=1/day").want(t, 0)
	id := b.ask("a", "\u0430\u0441me")
	refuse := func() cmdResult { return effectdWithStdin(t, "no\n", "approve", id, "--data", b.dir).want(t, 1) }
	if r := refuse().wantStderr(t, "unless it is sent within 5 m", "Cyrillic", "amount 5000 (USD 50.00)"); strings.Contains(r.err, "would not send") {
		t.Errorf("an effect that can be sent has a warning, want none:\n%s", r.err)
	}
	b.do("task", "amend", "shop", "-b", "USD=10").want(t, 0)
	refuse().wantStderr(t, "would not send the effect: task shop", "has USD 10.00 left and the effect may cost USD 50.00", "expires 5 m after")
	b.do("pause", "--reason", "audit").want(t, 0)
	b.do("pending").want(t, 0).wantStdout(t, "USD 50.00", "would not send", "audit", "unless the pause is lifted")
	b.do("approve", id, "--yes", "--json").wantStderr(t, "would not send", "audit")
}
