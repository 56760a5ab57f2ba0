package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// openBooksWithGap pays the invoice "old", and then loses history. It returns the payment's ID.
func openBooksWithGap(t *testing.T) (*books, string) {
	t.Helper()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService(uniqueInvoice, "")
	node := serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	old := b.pay("old", "old", http.StatusCreated)
	stopNode(t, node)
	b.do("recover", "--accept-loss").want(t, 0)
	b.listAsSent("old")
	serve(t, b.dir)
	return b, old
}

func (b *books) listAsSent(keys ...string) {
	b.t.Helper()
	dir := b.t.TempDir()
	writeFileInDir(b.t, dir, "keys", strings.Join(keys, "\n"))
	b.do("ledger", "confirm-place", "--allow", "pay", "--already-sent", filepath.Join(dir, "keys")).want(b.t, 0)
}

func (b *books) recordReturn(id string) cmdResult {
	b.t.Helper()
	return b.do("correct", id, "--cost", "usd_cents=0", "--release-key", "--source", "bank", "--reference", "return", "--yes").want(b.t, 0)
}

// gapCommand matches the commands of the way past a gap.
var gapCommand = regexp.MustCompile(`(?m)^    \S.*: effectd (.*)$`)

func TestListedReturnAfterAGapIsPaidAgainOnce(t *testing.T) {
	t.Parallel()
	b, old := openBooksWithGap(t)
	id := b.pay("new", "new", http.StatusCreated)
	b.listAsSent("old", "new", string(decodeJSON[wire.Effect](t, b.do("get", id, "--json")).IdempotencyKey))
	b.recordReturn(id).wantStderr(t, "see how to request it again", b.hint("get", id))
	b.do("attention").wantStdout(t, "key_released", "see how to request it again")

	way := gapCommand.FindAllStringSubmatch(b.do("get", id).wantStderr(t, "first check the service's records", "still stands").err, -1)
	if len(way) != 2 {
		t.Fatalf("commands = %q, want a removal and a retry", way)
	}
	effectd(t, splitLikeShell(t, way[0][1])...).want(t, 0)
	retry := append(splitLikeShell(t, way[1][1]), "--yes")
	effectd(t, retry...).want(t, 0)
	b.do("get", "--run-id", "r", "--step", "new", "--wait", "terminal").want(t, 0)
	effectd(t, retry...)
	b.do(payArgs("other", "new", "--wait", "terminal")...).want(t, 1)
	if got := b.paid.Load(); got != 3 {
		t.Errorf("payments = %d, want 3: the old one, the returned one and its replacement", got)
	}

	b.recordReturn(old).wantStderr(t, "see how to request it again", b.hint("get", old))
	b.do("get", old).wantStderr(t, "cannot be continued", "still stands", "NEW_STEP")
}

func TestNotDoneNamesTheGap(t *testing.T) {
	t.Parallel()
	b, old := openBooksWithGap(t)
	b.recordReturn(old)
	b.do(payArgs("again", "old")...).want(t, 1)
	b.do("revoke", b.pay("declined", "declined", http.StatusPaymentRequired)).want(t, 0)
	r := b.do("list", "--not-done").want(t, 0).wantStderr(t, "omits steps from before the gap", "effectd attention", "--state refused", "--state settled")
	if got := strings.Count(r.err, "note: this list omits steps"); got != 1 {
		t.Errorf("list printed %d notes about steps, want 1:\n%s", got, r.err)
	}
}

// openBooksWithLostPayments pays the invoices in a gap, and lists their keys after the restore.
func openBooksWithLostPayments(t *testing.T, invoices ...string) *books {
	t.Helper()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService(uniqueInvoice, "")
	node, export := serve(t, b.dir), filepath.Join(t.TempDir(), "log.jsonl")
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	b.do("export", "--out", export).want(t, 0)
	keys := slices.Clone(invoices)
	for _, invoice := range invoices {
		keys = append(keys, string(b.get(b.pay(invoice, invoice, http.StatusCreated)).IdempotencyKey))
	}
	stopNode(t, node)
	for _, lost := range []string{"nats", "projection", "anchor"} {
		if err := os.RemoveAll(filepath.Join(b.dir, lost)); err != nil {
			t.Fatal(err)
		}
	}
	b.do("recover", "--export", export, "--accept-loss").want(t, 0)
	b.listAsSent(keys...)
	serve(t, b.dir)
	return b
}

func TestOperatorFinishesThePaymentsOfAGap(t *testing.T) {
	t.Parallel()
	b := openBooksWithLostPayments(t, "repeated", "forgotten")
	id := string(decodeJSON[wire.Effect](t, b.do(payArgs("repeated", "repeated", "--wait", "none", "--json")...)).EffectID)
	b.match("Text,Amount\nrepeated,50.00\n", "--settle", "--yes")
	if x := b.get(id); x.Fate != wire.FateDone || x.FromGap == nil || x.Charged["usd_cents"] != 5000 {
		t.Fatalf("the repeat = %+v, want it from the gap, done and charged", x)
	}

	item := b.do("attention").want(t, 1).wantStdout(t, "already_sent")
	dismissal := regexp.MustCompile(`effectd (dismiss .*)`).FindStringSubmatch(item.out)
	if dismissal == nil {
		t.Fatalf("attention names no dismissal:\n%s", item.out)
	}
	effectd(t, splitLikeShell(t, strings.Replace(dismissal[1], "TEXT", "forgotten --yes", 1))...).want(t, 0)
	b.do("attention").want(t, 0)

	// The bank returns the payment, and the printed commands pay the invoice again.
	b.recordReturn(id)
	way := gapCommand.FindAllStringSubmatch(b.do("get", id).wantStderr(t, "cannot be continued").err, -1)
	if len(way) != 3 {
		t.Fatalf("commands = %q, want a revocation, a removal and a request", way)
	}
	effectd(t, append(splitLikeShell(t, way[0][1]), "--yes")...).want(t, 0)
	effectd(t, splitLikeShell(t, way[1][1])...).want(t, 0)
	b.pay("again", "repeated", http.StatusCreated)
	b.do(payArgs("other", "forgotten", "--wait", "terminal")...).want(t, 1)
	if got := b.paid.Load(); got != 3 {
		t.Errorf("payments = %d, want 3: two in the gap, and one for the return", got)
	}
}
