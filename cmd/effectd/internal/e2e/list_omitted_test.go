package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func (b *books) openCustomer(name string, flags ...string) {
	b.t.Helper()
	b.do(append([]string{"task", "open", name, "--parent", "shop", "-b", "usd_cents=50000", "--holder", "producer"}, flags...)...).want(b.t, 0)
}

// queue publishes a payment whose invoice is named after its step.
func (b *books) queue(task, step string, cents int) {
	b.t.Helper()
	b.do("submit", "--queue", "-t", task, "-o", "pay", "--run-id", "r", "--step", step, fmt.Sprintf(`{"invoice":%q,"amount":%d}`, step, cents)).want(b.t, 0)
}

// awaitQueued waits until a queued step has been denied, or has a result.
func (b *books) awaitQueued(step string) cmdResult {
	b.t.Helper()
	return b.do("get", "--as", "producer", "--run-id", "r", "--step", step, "--wait", "terminal", "--timeout", waitTimeout.String())
}

var omissionCommand = regexp.MustCompile(`(?m)^note: this list omits .*run: effectd (.*)$`)

// followNotDone returns the output of `list --not-done`, and of each command that it names for its
// omissions.
func (b *books) followNotDone(flags ...string) string {
	b.t.Helper()
	r := b.do(append([]string{"list", "--not-done"}, flags...)...).want(b.t, 0)
	all := r.out
	for _, command := range omissionCommand.FindAllStringSubmatch(r.err, -1) {
		all += effectd(b.t, splitLikeShell(b.t, command[1])...).want(b.t, 0).out
	}
	return all
}

func TestNotDoneLeadsToEveryUnpaidStepOfACustomer(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, producersMayAsk+`
		forbid (principal, action == Action::"commit", resource) when { context.payload.amount >= 13 && context.payload.amount <= 14 };
		forbid (principal, action == Action::"request_approval", resource) when { context.payload.amount == 13 };`)
	b.openCustomer("leaver")
	b.openCustomer("stayer")
	send := func(step string, status int) {
		b.status.Store(int64(status))
		b.queue("leaver", step, 5)
		b.awaitQueued(step)
	}
	send("was-paid", http.StatusCreated)
	if r := b.do("list", "--not-done").want(t, 0); strings.Contains(r.err, "steps that") || strings.Contains(r.err, "denied") {
		t.Errorf("without unpaid work, list printed %q, want no command", r.err)
	}
	send("was-declined", http.StatusPaymentRequired)
	send("was-declined-and-revoked", http.StatusPaymentRequired)
	b.do("revoke", "--run-id", "r", "--step", "was-declined-and-revoked").want(t, 0)
	send("was-throttled", http.StatusTooManyRequests)
	send("is-unknown", http.StatusInternalServerError)
	b.queue("leaver", "awaited-approval", 14)
	b.queue("leaver", "exceeded-budget", 60000)
	b.queue("stayer", "of-another-customer", 13)
	b.queue("leaver", "met-the-policy", 13)
	b.awaitQueued("met-the-policy")
	unpaid := []string{"was-declined", "was-declined-and-revoked", "was-throttled", "is-unknown", "awaited-approval", "exceeded-budget", "met-the-policy"}
	check := func(flags ...string) {
		t.Helper()
		all := b.followNotDone(append(flags, "--task", "leaver", "--min-cost", "usd_cents=2", "--search=-")...)
		for _, step := range unpaid {
			if !regexp.MustCompile(step + `\s`).MatchString(all) {
				t.Errorf("no command lists %s, want one to:\n%s", step, all)
			}
		}
		if strings.Contains(all, "of-another-customer") || strings.Contains(all, "was-paid") {
			t.Errorf("the commands list a paid step or another customer's, want neither:\n%s", all)
		}
	}
	check()

	b.do("pause", "--reason", "test").want(t, 0)
	b.queue("stayer", "stops-the-queue", 13)
	b.queue("leaver", "was-in-the-queue", 5)
	b.do("task", "close", "leaver", "--yes").want(t, 0)
	b.do("list", "--not-done", "--task", "leaver").want(t, 0).wantStderr(t, "still in the queue")
	b.do("resume").want(t, 0)
	b.awaitQueued("was-in-the-queue").wantStderr(t, "task_closed", "(task leaver)")
	check("--as-of", decodeJSON[wire.List[wire.Effect]](t, b.do("list", "--json")).Position.String())
	unpaid = append(unpaid, "was-in-the-queue")
	check()
	check("--run-id", "r", "--user", "main/producer", "-o", "pay")
	b.do("denials", "--run-id", "other").want(t, 0).wantStdout(t, "no denials")
	b.do("list", "--not-done", "--as", "producer").want(t, 0).wantStderr(t, "their producer can look one up")
}

// A customer loops past its limit. The others are paid, and so is each denied invoice once it is
// requested again.
func TestRequestsDeniedAtFullQuotaCanBeRequestedAgain(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	editFile(t, filepath.Join(b.dir, "effectd.yaml"), func(text string) string {
		return strings.Replace(text, "\nlimits:\n", "\nlimits:\n  prepared_per_principal: 2\n", 1)
	})
	b.do("policy", "apply").want(t, 0)
	b.openCustomer("looper", "--limit", "usd_cents=1/24h")
	b.openCustomer("healthy")
	for _, step := range []string{"fills-1", "fills-2", "denied-1", "denied-2"} {
		b.queue("looper", step, 5)
	}
	b.queue("healthy", "other", 5)
	b.awaitQueued("other").want(t, 0)
	b.awaitQueued("denied-1").want(t, 1).wantStderr(t, "limit_exceeded", "publish the request again")
	const item = "2 requests of task looper exceeded its own limit"
	b.do("attention").wantStdout(t, item, "must publish them again")
	if all := b.followNotDone("--task", "looper"); !strings.Contains(all, "r/denied-1") || !strings.Contains(all, "r/denied-2") {
		t.Errorf("list --not-done leads to:\n%s\nwant both denied requests", all)
	}

	b.do("task", "amend", "looper", "--limit", "usd_cents=100/24h").want(t, 0)
	for range 2 {
		b.queue("looper", "denied-1", 5)
		b.awaitQueued("denied-1").want(t, 0)
	}
	rows := writeTempFile(t, "rows.csv", "invoice,amount\ndenied-1,5\ndenied-2,5\n")
	b.do("submit", "--from", rows, "-t", "looper", "-o", "pay", "--run-id", "r", "--step-column", "invoice", "--wait", "terminal", "--yes").want(t, 0)
	if out := b.do("attention").out; strings.Contains(out, "denied") {
		t.Errorf("attention = %q, want no denied requests", out)
	}
	b.close(3)
}
