package effecttest

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// restoreWithKeys stops a ledger, restores a backup of its log elsewhere, and starts it with a list of sent keys.
func restoreWithKeys(original *testnode.Fixture, backup []events.Stored, keys ...events.IdempotencyKey) *testnode.Fixture {
	original.Helper()
	original.Stop()
	t := original.TB
	r := &testnode.Fixture{TB: t, Dir: t.TempDir()}
	r.Opts = embedded.Options{Data: r.Dir, Listen: "127.0.0.1:0", API: original.Opts.API, Logger: testnode.NewLogger()}
	testnode.Must(t, os.CopyFS(filepath.Join(r.Dir, "keys"), os.DirFS(filepath.Join(original.Dir, "keys"))))
	for _, name := range []string{"effectd.yaml", "users.yaml", "policy.cedar", "operations/charge.yaml"} {
		text, err := os.ReadFile(filepath.Join(original.Dir, name))
		testnode.Must(t, err)
		r.WriteFile(name, string(text))
	}
	r.WriteFile("secrets/HOOK", webhookSecret)
	_, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: r.Opts, From: "export", AcceptLoss: true, Entries: testnode.NewEntryIterator(backup)})
	testnode.Must(t, err)
	var lines strings.Builder
	for _, key := range keys {
		lines.WriteString(string(key) + "\n")
	}
	r.WriteFile("sent", lines.String())
	o := offline.PlaceOptions{Data: r.Dir, Allow: []events.OperationName{"charge"}, AlreadySent: filepath.Join(r.Dir, "sent")}
	_, err = offline.ConfirmPlace(o, testnode.FoldAndCheck(t, r.ReadStoredLog()))
	testnode.Must(t, err)
	r.Start()
	t.Cleanup(r.Stop)
	return r
}

// loseSteps sends some steps of the run "run", loses them in a restore, and lists their keys.
func loseSteps(original *testnode.Fixture, steps ...string) (restored *testnode.Fixture, lost []wire.Effect) {
	original.Start()
	original.OpenTask("shop", 10_000)
	backup := testnode.ReadAll(original.TB, original.AttachLog())
	var keys []events.IdempotencyKey
	for _, step := range steps {
		lost = append(lost, original.Submit("run", step))
		keys = append(keys, lost[len(lost)-1].IdempotencyKey)
	}
	return restoreWithKeys(original, backup, keys...), lost
}

// wantKeyItems checks the counts of the items about keys, and returns the items.
func wantKeyItems(r *testnode.Fixture, alreadySent, reported int64) map[wire.AttentionCause]wire.AttentionItem {
	r.Helper()
	a, err := r.UserClient("operator").Attention(r.Context())
	testnode.Must(r.TB, err)
	items := map[wire.AttentionCause]wire.AttentionItem{}
	for _, item := range a.Items {
		items[item.Cause] = item
	}
	maps.DeleteFunc(items, func(cause wire.AttentionCause, _ wire.AttentionItem) bool { return !cause.ConcernsKeys() })
	if items[wire.AttentionAlreadySent].Count != alreadySent || items[wire.AttentionKeyReported].Count != reported {
		r.Errorf("items = %+v, want %d keys without an effect, and %d that were reported", items, alreadySent, reported)
	}
	return items
}

func dismissKeys(r *testnode.Fixture, item wire.AttentionItem) {
	r.Helper()
	_, err := r.UserClient("operator").DismissDenials(r.Context(),
		wire.DenialDismissRequest{Cause: item.Cause, Operation: item.Operation, Through: item.Through, Reason: "checked"})
	testnode.Must(r.TB, err)
}

// Invariant K7.
func TestListedKeysNeedAttentionUntilTheLedgerAccountsForThem(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r, lost := loseSteps(newReturnFixture(t, s, "key"), "paid", "returned", "forgotten")
	paid, returned, forgotten := lost[0], lost[1], lost[2]
	confirm := func(e wire.Effect, want string) {
		deliverBody(r, webhookSecret, `{"type":"paid","about":"`+string(e.IdempotencyKey)+`","id":"`+e.ProviderRef+`"}`, 200, want)
	}
	repeat := func(e wire.Effect) events.EffectID {
		again, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("run", string(e.Step), 5))
		testnode.Must(t, err)
		return again.EffectID
	}
	wantKeyItems(r, 3, 0)
	confirm(paid, "unmatched")
	deliverReturn(r, "ek_"+string(events.ZeroDigest), "other", 200, "unmatched")
	deliverReturn(r, string(returned.IdempotencyKey), returned.ProviderRef, 200, "recorded")
	r.Restart()
	deliverReturn(r, string(returned.IdempotencyKey), returned.ProviderRef, 200, "ignored")
	if got := wantKeyItems(r, 3, 1)[wire.AttentionKeyReported].Message; !strings.Contains(got, string(returned.IdempotencyKey)+" (returned)") {
		t.Errorf("message = %q, want it to name the returned key", got)
	}

	paidID, returnedID := repeat(paid), repeat(returned)
	confirm(paid, "recorded")
	confirm(returned, "recorded")
	if a, b := r.GetEffect(paidID), r.GetEffect(returnedID); a.Advice != wire.AdviceDone || b.State != wire.StateUnknown {
		t.Errorf("effects = %s and %s, want the first done, and the second unknown", testnode.FormatEffect(a), testnode.FormatEffect(b))
	}
	dismissKeys(r, wantKeyItems(r, 1, 1)[wire.AttentionAlreadySent])
	dismissKeys(r, wantKeyItems(r, 0, 1)[wire.AttentionKeyReported])
	wantKeyItems(r, 0, 0)
	deliverReturn(r, string(forgotten.IdempotencyKey), forgotten.ProviderRef, 200, "recorded")
	wantKeyItems(r, 0, 1)
	r.CheckBudget(5, 5, 5)
	s.CheckSends(t, 3)
	r.Stop()
	testnode.CheckProjection(t, r)
}

// Invariant K6.
func TestReturnByReferenceWaitsForAListedKey(t *testing.T) {
	t.Parallel()
	r, lost := loseSteps(newReturnFixture(t, testnode.NewService(t), "provider_ref"), "returned")
	deliverReturn(r, lost[0].ProviderRef, lost[0].ProviderRef, 503, "already sent")
	dismissKeys(r, wantKeyItems(r, 1, 0)[wire.AttentionAlreadySent])
	deliverReturn(r, lost[0].ProviderRef, lost[0].ProviderRef, 200, "unmatched")
}
