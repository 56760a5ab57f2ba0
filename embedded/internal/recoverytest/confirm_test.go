package recoverytest

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If the owner confirms a loss in one data directory while another node is the leader, the
// ledger is unaffected when the first node later takes over. Open effects do not become unknown,
// and the head-signing key does not change.
func TestLossConfirmedWhileAnotherNodeLeads(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first, second := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	second.Stop()
	if err := second.OpenHome().Lose(home.Config{}, 1); err != nil {
		t.Fatal(err)
	}
	key, err := os.ReadFile(first.OpenHome().HeadKeyFile())
	if err == nil {
		err = os.WriteFile(second.OpenHome().HeadKeyFile(), key, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	end := testnode.FoldAndCheck(t, testnode.ReadAll(t, x.AttachLog(first.OpenHome().LedgerID())))
	if confirmed, err := offline.ConfirmPlace(offline.PlaceOptions{Data: second.Dir, External: true}, end); err != nil || confirmed.HeadKey == "" {
		t.Fatalf("%+v, %v", confirmed, err)
	}
	second.Start()
	if now, _ := os.ReadFile(second.OpenHome().HeadKeyFile()); string(now) != string(key) {
		t.Error("the standby's head key differs from the leader's")
	}
	producer := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "producer")
	held, err := producer.Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 1))
	if err != nil {
		t.Fatal(err)
	}
	x.Promote(second)
	e := testnode.MustCall(t, func(ctx context.Context) (wire.Effect, error) {
		return producer.Get(ctx, wire.GetRequest{EffectID: held.EffectID})
	})
	if e.State != wire.StatePermitted {
		t.Errorf("an effect prepared after the confirmation is %s: %+v", e.State, e.Unknown)
	}
}

// Keys that the owner gives to a standby are logged at once, and before their operation is allowed.
func TestStandbyLogsSentKeysBeforeAllowing(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first, second := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	log, file := x.AttachLog(first.OpenHome().LedgerID()), filepath.Join(t.TempDir(), "sent")
	if err := os.WriteFile(file, []byte("ek_"+events.DigestOf(1)), 0o600); err != nil {
		t.Fatal(err)
	}
	o := offline.PlaceOptions{Data: second.Dir, External: true, Allow: []events.OperationName{"charge"}, AlreadySent: file}
	if _, err := offline.ConfirmPlace(o, testnode.FoldAndCheck(t, testnode.ReadAll(t, log))); err != nil {
		t.Fatal(err)
	}
	if err := second.Node.ApplyRequests(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := []events.Type{events.TypeAlreadySent, events.TypeLedgerRecovered}
	var got []events.Type
	for _, entry := range testnode.ReadAll(t, log) {
		for _, ev := range entry.Events {
			if slices.Contains(want, ev.Type) {
				got = append(got, ev.Type)
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("events = %v, want %v", got, want)
	}
}
