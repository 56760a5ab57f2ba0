package e2e

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A shredOutput is the JSON of `payload shred` with filters.
type shredOutput struct {
	Count       int `json:"count"`
	AlreadyGone int `json:"already_gone"`
	Skipped     []struct {
		EffectID events.EffectID `json:"effect_id"`
		RunID    string          `json:"run_id"`
		Step     string          `json:"step"`
		Error    wire.Error      `json:"error"`
	} `json:"skipped"`
	MayOmit []wire.Omission `json:"may_omit"`
}

func (b *books) shred(flags string) cmdResult {
	b.t.Helper()
	return b.do(strings.Fields("payload shred " + flags)...)
}

// wantShredded checks for each effect whether the log has its erasure.
func (b *books) wantShredded(want bool, ids ...string) {
	b.t.Helper()
	for _, id := range ids {
		if got := strings.Contains(b.do("history", id).want(b.t, 0).out, "erased by"); got != want {
			b.t.Errorf("effect %s: shredded = %v, want %v", id, got, want)
		}
	}
}

func TestShredByFilterErasesOnlyFinishedMatches(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "payload: protected", "")
	paid, declined := b.pay("a", "erika", http.StatusCreated), b.pay("b", "erika", http.StatusPaymentRequired)
	lost, other := b.pay("c", "erika", http.StatusBadGateway), b.pay("d", "max", http.StatusCreated)

	b.shred("--field invoice=erika").want(t, 1).wantStderr(t, "2 effects", "permanently", "has not finished", lost, "1 step is not done", "pass --yes")
	b.shred("--field invoice=erika --json").want(t, 1)
	b.wantShredded(false, paid, declined)

	got := decodeJSON[shredOutput](t, b.shred("--field invoice=erika --yes --json").want(t, 1))
	if got.Count != 2 || len(got.Skipped) != 1 || string(got.Skipped[0].EffectID) != lost {
		t.Errorf("result = %+v, want 2 shredded, and %s skipped", got, lost)
	}
	b.wantShredded(true, paid, declined)
	b.wantShredded(false, lost, other)

	b.notify(lost, "paid", "ch_9", "recorded")
	b.shred("--field invoice=erika --yes").want(t, 0).wantStdout(t, "1 effect\n", "already gone", "2 effects").wantStderr(t, "stay in the log", "sectors")
	b.wantShredded(false, other)
	b.close(2)
}

func TestShredByFilterErasesOnlyWhatItHasShown(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "payload: protected", "")
	shown, later := b.pay("a", "erika", http.StatusCreated), ""
	b.confirmAfter(func() { later = b.pay("b", "erika", http.StatusCreated) }, "payload", "shred", "-o", "pay").want(t, 0)
	b.wantShredded(true, shown)
	b.wantShredded(false, later)
}

func TestShredByFilterShowsAttemptsThatShareAPayload(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "payload: protected", "")
	first := b.pay("a", "erika", http.StatusTooManyRequests)
	second := b.pay("a", "erika", http.StatusBadGateway, "--retry-of", first)
	replaced := b.pay("b", "erika", http.StatusTooManyRequests)
	replacement := b.pay("b", "max", http.StatusCreated, "--replaces", replaced)

	b.shred("--outcome no_effect --yes").want(t, 1).wantStdout(t, "another attempt of the step has not finished", first)
	b.wantShredded(false, first, second, replacement)
	b.wantShredded(true, replaced)

	b.notify(second, "paid", "ch_9", "recorded")
	b.shred("--outcome no_effect --yes").want(t, 0).wantStderr(t, "3 effects", "includes 1 other attempt")
	b.wantShredded(true, first, second)
	b.wantShredded(false, replacement)
}

func TestShredByFilterFailsForWhatItCannotErase(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.pay("a", "erika", http.StatusCreated)
	b.shred("-o pay --yes").want(t, 1).wantStdout(t, "0 effects", "unprotected").wantStderr(t, "for 1 effect, the payload is unprotected")

	const hidesMax = `forbid (principal in Role::"operator", action == Action::"observe", resource) when { context.target == "invoice/max" };`
	b = openBooks(t, "payload: protected", hidesMax)
	visible, _ := b.pay("a", "erika", http.StatusCreated), b.pay("b", "max", http.StatusCreated)
	b.shred("-o pay --yes").want(t, 1).wantStdout(t, "1 effect").wantStderr(t, "does not let you observe", "the search was incomplete")
	b.wantShredded(true, visible)
}

func TestShredRefusesAnUnclearSelection(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "payload: protected", "")
	id := b.pay("a", "erika", http.StatusCreated)
	for _, c := range []struct {
		args []string
		exit int
		want string
	}{
		{nil, 2, "at least one filter"},
		{[]string{"--timezone", "UTC", "--reason", "asked"}, 2, "at least one filter"},
		{[]string{"-o", "pay", "--resource", ""}, 2, "--resource is empty"},
		{[]string{"-o", "pay", "--state", ""}, 2, "--state is empty"},
		{[]string{"--run-id", "r", "--step", ""}, 2, "--step is empty"},
		{[]string{"", "-o", "pay"}, 2, "effect ID is empty"},
		{[]string{id, "-o", "pay"}, 2, "cannot be combined with filters"},
		{[]string{"--step", "a"}, 2, "both --run-id and --step"},
		{[]string{"-o", "pya"}, 2, "there is no operation pya"},
		{[]string{"-o", "pay", "--reason", string(events.ReasonClassified)}, 2, "does not filter"},
		{[]string{"--field", "invioce=erika"}, 1, `exposes a field "invioce"`},
		{[]string{"--task", "shpo"}, 1, "no effect matches"},
	} {
		b.do(append([]string{"payload", "shred", "--yes"}, c.args...)...).want(t, c.exit).wantStderr(t, c.want)
	}
	b.wantShredded(false, id)
}

func TestShredByFilterReportsCollectedEffects(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, wasShredded := range map[string]bool{"shredded before": true, "not shredded": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := &books{t: t, dir: newLedgerDir(t)}
			b.addService("payload: protected\ntimeout: 2s", "")
			editFile(t, filepath.Join(b.dir, "operations/pay.yaml"), strings.NewReplacer("retention: 24h", "retention: 5s", "reconcile: {resubmit_same_key: true}\n", "").Replace)
			writeFileInDir(t, b.dir, "effectd.yaml", "limits: {profile: local, effect_records: 1}\n")
			serve(t, b.dir)
			b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer", "--expires", "10s").want(t, 0) // collection waits for that
			id := b.pay("a", "erika", http.StatusCreated)
			exit, want := 1, "has been collected"
			if wasShredded {
				b.shred(id).want(t, 0)
				exit, want = 0, "already gone"
			}
			eventually(t, "the effect is collected", func() bool { return b.get(id).Collected })

			b.shred("--field invoice=erika --yes").want(t, exit).wantStdout(t, "0 effects", want)
			b.shred("--resource invoice/erika --yes").want(t, 1).wantStderr(t, "old effects have been collected", "the search was incomplete")
		})
	}
}
