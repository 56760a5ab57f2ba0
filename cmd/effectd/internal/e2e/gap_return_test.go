package e2e

import (
	"net/http"
	"path/filepath"
	"regexp"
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
