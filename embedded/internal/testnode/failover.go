package testnode

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// AwaitLeader waits until the leader replies to probes, which it begins to do shortly after
// startup. If another node probed the leader before then, that node would get no reply and would
// take over.
func AwaitLeader(t testing.TB, conn *nats.Conn, id events.LedgerID) {
	t.Helper()
	Eventually(t, "a leader replies to probes", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := peer.Writer(ctx, conn, id)
		return err == nil
	})
}

// Join starts an additional node on the same log.
func (es *ExternalServer) Join(r *Fixture) *Fixture {
	es.Helper()
	if r.Node != nil {
		AwaitLeader(es, es.Connect().Conn(), r.OpenHome().LedgerID())
	}
	dir := filepath.Join(es.TempDir(), "joined")
	joined, err := offline.Join(es.Context(), offline.JoinOptions{Data: dir, NATSURL: es.Server.ClientURL(), NKeyFile: es.KeyFile, Logger: NewLogger()})
	Must(es, err)
	if joined.LedgerID != string(r.OpenHome().LedgerID()) || joined.Checked.Seq == 0 {
		es.Fatalf("joined %+v", joined)
	}
	j := &Fixture{TB: es, Dir: dir, Opts: embedded.Options{Data: dir, NATSURL: es.Server.ClientURL(), NKeyFile: es.KeyFile, Logger: NewLogger(), ShutdownBudget: 10 * time.Second}}
	j.Opts.FailoverTimeout = r.Opts.FailoverTimeout
	j.Opts.Private.Clock = r.Opts.Private.Clock
	j.Start()
	es.Cleanup(j.Stop)
	return j
}

// StartLeaderAndStandby starts a leader and a standby on an external server. The failover timeout
// is long enough that the leader changes only when the test requests it.
func StartLeaderAndStandby(t *testing.T, s *Service, edits ...string) (x *ExternalServer, writer, standby *Fixture) {
	t.Helper()
	return StartLeaderAndStandbyWithTimeout(t, s, LongFailoverTimeout, edits...)
}

// StartLeaderAndStandbyWithTimeout is like StartLeaderAndStandby, but uses the given failover
// timeout. A timeout of zero selects the default.
func StartLeaderAndStandbyWithTimeout(t *testing.T, s *Service, timeout time.Duration, edits ...string) (x *ExternalServer, writer, standby *Fixture) {
	t.Helper()
	writer = Start(t, s, edits...)
	writer.Stop()
	x = writer.SwitchToExternalServer()
	writer.Opts.FailoverTimeout = timeout
	writer.Start()
	t.Cleanup(writer.Stop) // stop the node before the server
	return x, writer, x.Join(writer)
}

// RetryAcrossFailover retries a call until it succeeds, as a client does while the leader changes.
// Because it hides `ledger_unavailable` and `commit_unknown` errors, use it only in tests that
// deliberately cause a failover.
func RetryAcrossFailover[T any](t testing.TB, call func(context.Context) (T, error)) T {
	t.Helper()
	for deadline := time.Now().Add(WaitTimeout); ; time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		got, err := call(ctx)
		cancel()
		if err == nil {
			return got
		}
		if code := RefusalCode(err); code != "" && code != wire.LedgerUnavailable && code != wire.CommitUnknown {
			t.Fatal(err)
		}
		if time.Now().After(deadline) {
			t.Fatalf("no reply within %s: %v", WaitTimeout, err)
		}
	}
}

// MustCall makes a call that must succeed without a retry.
func MustCall[T any](t testing.TB, call func(context.Context) (T, error)) T {
	t.Helper()
	got, err := call(t.Context())
	Must(t, err)
	return got
}

func NewSubmitCall(c *client.Client, causal string) func(context.Context) (wire.Effect, error) {
	return func(ctx context.Context) (wire.Effect, error) {
		return c.Submit(ctx, wire.SubmitRequest{PrepareRequest: NewChargeRequest("r", causal, 1), Wait: wire.WaitAdmitted})
	}
}

func AwaitOutcome(t testing.TB, c *client.Client, id events.EffectID) wire.Effect {
	t.Helper()
	e, err := c.Get(t.Context(), wire.GetRequest{EffectID: id, Wait: wire.WaitTerminal, TimeoutMS: WaitTimeout.Milliseconds()})
	Must(t, err)
	return e
}

// Promote makes a running node the leader. It first waits for the node's heartbeat, because the
// other nodes route requests only to a leader that they know is alive.
func (es *ExternalServer) Promote(r *Fixture) {
	r.Helper()
	es.awaitHeartbeat(r)
	r.TakeOver()
}

// AwaitRouting waits until a standby has looked up the leader again, which it does before each heartbeat.
// Until then it can answer commit_unknown, although the new leader serves the request too.
func (es *ExternalServer) AwaitRouting(standby *Fixture) {
	standby.Helper()
	es.awaitHeartbeat(standby) // its lookup may have preceded the change
	es.awaitHeartbeat(standby)
}

func (es *ExternalServer) awaitHeartbeat(r *Fixture) {
	r.Helper()
	beats, err := es.Connect().Conn().SubscribeSync(wire.NodeSubject(r.OpenHome().LedgerID(), wire.NodeBeatVerb))
	Must(r, err)
	for beat := (wire.NodeBeat{}); beat.Node != r.Node.Name(); {
		m, err := beats.NextMsg(WaitTimeout)
		Must(r, err)
		beat, _ = wire.Decode[wire.NodeBeat](m.Data)
	}
	Must(r, beats.Unsubscribe())
}

func (r *Fixture) TakeOver() {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), WaitTimeout)
	defer cancel()
	Must(r, r.Node.TakeOver(ctx))
}

// FailOver stops the leader, and waits until the `next` node has taken over.
func (es *ExternalServer) FailOver(t *testing.T, gone, next *Fixture) {
	t.Helper()
	gone.Stop()
	Eventually(t, "the other node takes over", next.Node.Writes)
	// Wait until the new leader responds to probes. If another node started before then, it would
	// find no leader and take over.
	AwaitLeader(t, es.Connect().Conn(), next.OpenHome().LedgerID())
}
