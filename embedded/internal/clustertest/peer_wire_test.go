package clustertest

import (
	"encoding/json/v2"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A peerServer is a writer that serves peers but does not dispatch, so an effect stays admitted
// until the test claims it.
type peerServer struct {
	*testnode.SharedWriter
	x       *testnode.ExternalServer
	id      events.LedgerID
	service *testnode.Service
}

func newPeerServer(t *testing.T) *peerServer {
	t.Helper()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	d := &peerServer{x: r.SwitchToExternalServer(), id: r.OpenHome().LedgerID(), service: s}
	d.SharedWriter = d.x.NewWriter(d.id, "writer")
	servePeers(d.SharedWriter, d.x)
	d.awaitServing(d.newRemote())
	return d
}

// newRemote opens a new connection to the server and returns a peer client that uses it.
func (ps *peerServer) newRemote() *peer.Remote {
	return peer.NewRemote(peer.Config{Logger: testnode.NewLogger()}, ps.x.Connect().Conn(), ps.Log, ps.State())
}

// awaitServing waits until the server replies to peers.
func (ps *peerServer) awaitServing(r *peer.Remote) {
	ps.x.Helper()
	testnode.Eventually(ps.x, "the writer replies to peers", func() bool {
		_, err := r.Do(ps.x.Context(), events.SystemActor, aggregate.Abandon{EffectID: "none", IntentSHA256: events.ZeroDigest})
		return err == nil
	})
}

// admit admits a new effect.
func (ps *peerServer) admit(causal string) *aggregate.Effect {
	ps.x.Helper()
	o := testnode.MustDo(ps.x, ps.Ledger, testnode.Producer.Actor(), testnode.NewPrepareCommand(ps.x, testnode.Producer, testnode.NewChargeRequest("r", causal, 5), true))
	return o.State.Effect(o.EffectID)
}

// newClaimCommand returns a valid claim for e.
func newClaimCommand(e *aggregate.Effect, nonce string) aggregate.ClaimEffect {
	return aggregate.ClaimEffect{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Dispatcher: events.Dispatcher{Node: "n", Incarnation: "i"},
		NonceSHA256: aggregate.DigestNonce(nonce), DeadlineMS: 60_000}
}

func (ps *peerServer) nodeEffect(e *aggregate.Effect) wire.NodeEffect {
	return wire.NodeEffect{V: events.Format, LedgerID: ps.id, EffectID: e.ID, IntentSHA256: e.IntentSHA256()}
}

// encodeClaimRequest returns the wire encoding of the claim that newClaimCommand creates.
func (ps *peerServer) encodeClaimRequest(e *aggregate.Effect, nonce string) string {
	c := newClaimCommand(e, nonce)
	return string(events.CanonicalOf(wire.ClaimRequest{NodeEffect: ps.nodeEffect(e), Dispatcher: c.Dispatcher, NonceSHA256: c.NonceSHA256, DeadlineMS: c.DeadlineMS}))
}

// A request with a single invalid field is refused and nothing is written to the log, even if the
// request refers to an existing effect and has the correct nonce.
func TestMalformedPeerRequestsAreRefused(t *testing.T) {
	t.Parallel()
	d := newPeerServer(t)
	conn := d.x.Connect().Conn()
	open, claimed := d.admit("open"), d.admit("claimed")
	testnode.MustDo(t, d.Ledger, events.SystemActor, newClaimCommand(claimed, "secret"))
	claim := d.encodeClaimRequest(open, "mine")
	result := string(events.CanonicalOf(wire.ResultRequest{NodeEffect: d.nodeEffect(claimed), Nonce: "secret",
		Result: wire.SendResult{Outcome: events.OutcomeFailed, Reason: events.ReasonClassified, Evidence: events.Evidence{Source: "adapter", Detail: "d"}}}))
	before := d.State().Seq()
	for name, c := range map[string]struct {
		verb           wire.NodeVerb
		body, old, new string
	}{
		"null":                 {wire.NodeClaim, "null", "", ""},
		"no incarnation":       {wire.NodeClaim, claim, `"incarnation":"i"`, `"incarnation":""`},
		"no node":              {wire.NodeClaim, claim, `"node":"n"`, `"node":""`},
		"a long node":          {wire.NodeClaim, claim, `"node":"n"`, `"node":"` + strings.Repeat("n", events.MaxID+1) + `"`},
		"no digest of a nonce": {wire.NodeClaim, claim, string(aggregate.DigestNonce("mine")), "mine"},
		"no deadline":          {wire.NodeClaim, claim, `"deadline_ms":60000`, `"deadline_ms":0`},
		"negative deadline":    {wire.NodeClaim, claim, `"deadline_ms":60000`, `"deadline_ms":-1`},
		"huge deadline":        {wire.NodeClaim, claim, `"deadline_ms":60000`, `"deadline_ms":9007199254740991`},
		"a credential":         {wire.NodeClaim, claim, `{`, `{"credential_sha256":"hunter2",`},
		"no intent":            {wire.NodeClaim, claim, string(open.IntentSHA256()), "x"},
		"invalid outcome":      {wire.NodeResult, result, `"outcome":"failed"`, `"outcome":"won"`},
		"invalid means":        {wire.NodeResult, result, `"outcome":"failed"`, `"means":"magic","outcome":"succeeded"`},
		"no reason":            {wire.NodeResult, result, `"reason":"classified"`, `"reason":""`},
		"no source":            {wire.NodeResult, result, `"source":"adapter"`, `"source":""`},
		"no nonce":             {wire.NodeResult, result, `"nonce":"secret"`, `"nonce":""`},
		"a long reason":        {wire.NodeResult, result, `"reason":"classified"`, `"reason":"` + strings.Repeat("x", events.MaxID+1) + `"`},
	} {
		body := c.body
		if c.old != "" {
			body = strings.Replace(c.body, c.old, c.new, 1)
			if body == c.body {
				t.Fatalf("%s changes nothing in %s", name, body)
			}
		}
		m, err := conn.Request(wire.NodeSubject(d.id, c.verb), []byte(body), testnode.WaitTimeout)
		if err != nil {
			t.Fatal(name, err)
		}
		var reply wire.ErrorReply
		if err := json.Unmarshal(m.Data, &reply); err != nil || reply.Error == nil || reply.Error.Code.Status() != 400 {
			t.Errorf("%s: %.200s", name, m.Data)
		}
		if strings.Contains(string(m.Data), "secret") || strings.Contains(string(m.Data), "hunter2") {
			t.Errorf("%s: the reply repeats a value: %.200s", name, m.Data)
		}
		if seq := d.State().Seq(); seq != before {
			t.Errorf("%s: %d entries were written", name, seq-before)
			before = seq
		}
	}
	// The unmodified requests are accepted, even in non-canonical JSON.
	spelled := strings.Replace(result, `"detail":"d"`, ` "named" : { "b":1.0, "a":"é" } , "detail":"d"`, 1)
	for verb, body := range map[wire.NodeVerb]string{wire.NodeClaim: claim, wire.NodeResult: spelled} {
		if m, err := conn.Request(wire.NodeSubject(d.id, verb), []byte(body), testnode.WaitTimeout); err != nil || m.Header.Get(wire.HeaderError) != "" {
			t.Errorf("%s: %.200s %v", verb, m.Data, err)
		}
	}
	state := testnode.FoldAndCheck(t, testnode.ReadAll(t, d.Log))
	if state.Effect(open.ID).Claim == nil || state.Effect(claimed.ID).Settled == nil {
		t.Error("a valid request was not accepted")
	}
}

// dialUnrestricted connects to the users' account without any permission limits.
func dialUnrestricted(es *testnode.ExternalServer) *nats.Conn {
	es.Helper()
	i := slices.IndexFunc(es.Options.Nkeys, func(u *server.NkeyUser) bool { return u.Account.Name == natsserver.UsersAccount })
	es.Options.Users = append(es.Options.Users, &server.User{Username: "stranger", Password: "p", Account: es.Options.Nkeys[i].Account})
	es.Stop()
	es.Start()
	conn, err := nats.Connect(es.Server.ClientURL(), nats.UserInfo("stranger", "p"), nats.Timeout(testnode.WaitTimeout))
	if err != nil {
		es.Fatal(err)
	}
	es.Cleanup(conn.Close)
	return conn
}

// Users cannot reach the subjects that nodes use to talk to each other, whatever their permissions
// are. Users and nodes are in separate NATS accounts, and `effects.node.>` is not exported between
// them.
func TestUsersCannotReachPeerSubjects(t *testing.T) {
	t.Parallel()
	d := newPeerServer(t)
	conn := dialUnrestricted(d.x)
	seen, err := conn.SubscribeSync("effects.node.>")
	if err == nil {
		err = conn.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	d.awaitServing(d.newRemote())
	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
	if n, _, err := seen.Pending(); n != 0 || err != nil {
		t.Errorf("the users' account saw %d requests of peers: %v", n, err)
	}
	if err := seen.Unsubscribe(); err != nil { // otherwise the subscription counts as a responder
		t.Fatal(err)
	}
	e := d.admit("c")
	before := d.State().Seq()
	if _, err := conn.Request(wire.NodeSubject(d.id, wire.NodeClaim), []byte(d.encodeClaimRequest(e, "n")), testnode.WaitTimeout); !errors.Is(err, nats.ErrNoResponders) {
		t.Error(err)
	}
	if d.State().Seq() != before {
		t.Error("a user's claim was written")
	}
}
