package peer

import (
	"context"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

type worldDecider struct{ world *rehearsal.World }

func (d worldDecider) State() *aggregate.State { return d.world.State }
func (worldDecider) Do(context.Context, events.Actor, aggregate.Command) (ledger.Outcome, error) {
	return ledger.Outcome{}, nil
}

// A standby of an earlier release does not check its files.
func TestLeaderRefusesAStandbysUnsafeVersion(t *testing.T) {
	const (
		silent   = "name: ship\nversion: 1\ninput: {type: object}\nresource: ship\nadapter: {kind: nats}\n"
		careless = silent + "payload: plain\noutcomes: [{when: response.status != 0, outcome: no_effect}]\n"
	)
	for _, c := range []struct {
		format       int
		text, want   string
		isRegistered bool
	}{
		{format: 8, text: silent, want: "payload: protected"},
		{format: 8, text: careless},
		{format: 9, text: careless, want: "no_effect_on_server_error"},
		{format: 9, text: careless + "because: {no_effect_on_server_error: our own executor}\n"},
		{format: 9, text: careless, isRegistered: true},
	} {
		w := rehearsal.NewIn(c.format)
		if c.isRegistered {
			w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(c.text)})
		}
		request := wire.ProposeRequest{V: events.Format, LedgerID: w.State.Head().LedgerID, Contract: c.text}
		_, refusal := (&server{ledger: worldDecider{w}}).decodeCommand(wire.NodePropose, events.CanonicalOf(request))
		if (refusal != nil) != (c.want != "") || refusal != nil && !strings.Contains(refusal.Message, c.want) {
			t.Errorf("%+v: refusal = %v, want %q", c, refusal, c.want)
		}
	}
}

func TestLeaderRefusesAStandbysNewKey(t *testing.T) {
	w := rehearsal.NewIn(8)
	w.Do(w.Claim(w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "step")).EffectID))
	const keyed = "name: charge\nversion: 2\ninput: {type: object, required: [account], properties: {account: {type: string}}}\npayload: plain\n" +
		"exposes: [account]\nresource: r\nadapter: {kind: nats}\nunique: {key: '${payload.account}'}\n"
	request := wire.ProposeRequest{V: events.Format, LedgerID: w.State.Head().LedgerID, Contract: keyed}
	_, refusal := (&server{ledger: worldDecider{w}}).decodeCommand(wire.NodePropose, events.CanonicalOf(request))
	if refusal == nil || !strings.Contains(refusal.Message, "1 earlier effect") {
		t.Errorf("refusal = %v, want one that counts the earlier effect", refusal)
	}
}
