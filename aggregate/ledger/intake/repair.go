package intake

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// RunRepairs replaces the queue's stream whenever its replicas have stopped, until ctx is canceled. It
// calls `report` with the reason why the queue is out of service, and with "" when that is over. Only the
// leader may run it.
func (i *Intake) RunRepairs(ctx context.Context, report func(trouble string)) {
	conn := i.js.Conn()
	if conn.IsConnected() && conn.ConnectedClusterName() == "" && i.config.Replicas <= 1 {
		<-ctx.Done()
		return
	}
	r := &repair.Repairer{JS: i.js, Log: i.log, Report: report, Deny: i.denyInDoubt}
	r.Run(ctx)
}

func (i *Intake) denyInDoubt(ctx context.Context, requests []*repair.Request) error {
	var all []archive.Message
	for _, r := range requests {
		all = append(all, archive.Message{Seq: r.AckedSeq, Time: events.InstantOf(r.Time), Subject: r.Subject, Header: r.Header, Data: r.Data})
	}
	if unread := i.logRestoredStops(ctx, all); unread.Err != nil { // invariant I14
		return unread.Err
	}
	return denyAll(ctx, i.js, i.indexes.denials, i.denials.now(), "a repair of the queue found this request only in a copy that may be outdated", all)
}

// A QueueState describes the queue's stream, and the copy in which a repair saves its requests.
type QueueState struct {
	IsMissing      bool // the stream does not exist
	IsInService    bool // the stream has a leader, and is not being repaired
	HasCopy        bool
	IsCopyComplete bool // the leader can recreate the queue from the copy
}

// InspectQueue returns the state of the queue. It changes nothing, so any node may call it.
func InspectQueue(ctx context.Context, js jetstream.JetStream) (QueueState, error) {
	s, err := repair.Inspect(ctx, js)
	return QueueState(s), err
}

// ReadQueue returns the queued requests from a sequence number on, each with the time at which its producer
// published it. It fails while a repair holds requests outside the queue.
// If the stream is missing, it returns [jetstream.ErrStreamNotFound].
func ReadQueue(ctx context.Context, js jetstream.JetStream, from uint64) (all []archive.Message, _ error) {
	if err := repair.CheckWhole(ctx, js); err != nil {
		return nil, err
	}
	if _, err := js.Stream(ctx, wire.RequestStream); err != nil {
		return nil, err
	}
	next := func(seq uint64) (*repair.Request, error) {
		return repair.Get(ctx, js, beside.Request{Seq: seq, NextFor: ">"})
	}
	if err := scan(max(from, 1)-1, next, func(m *repair.Request) {
		all = append(all, archive.Message{Seq: m.Sequence, Time: events.InstantOf(m.Time), Subject: m.Subject, Header: m.Header, Data: m.Data})
	}); err != nil {
		return nil, err
	}
	return all, repair.CheckWhole(ctx, js)
}
