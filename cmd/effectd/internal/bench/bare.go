package bench

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector/anchor"
)

// barePipeline is the baseline for the benchmark. It makes the same log and anchor writes and the
// same HTTP request as a ledger, but does not apply any of the ledger's rules.
//
// It writes each request to the log as one entry with three events. Like a node's dispatcher, it
// follows the log through a consumer without acknowledgements. When that delivers the entry, the
// pipeline connects to the service, records a claim, fsyncs the claim's position to the anchor,
// sends, records a result, and replies to the request.
type barePipeline struct {
	shape      effectTemplate
	server     *server
	log        *eventlog.Stream
	anchor     *anchor.Anchor
	service    *endpoint.Service
	web        webService
	deliveries eventlog.Deliveries
	producers  []*client.Client

	queue     commandQueue
	last      events.Stored // the last entry appended; accessed only by the writer
	submitted atomic.Int64  // number of effects submitted
	stop      context.CancelCauseFunc
	ended     sync.WaitGroup // waits for the writer, the consumer and the sends

	mu sync.Mutex
	// waiting holds the effects whose requests have not been replied to yet.
	waiting map[events.EffectID]chan struct{}
}

func openBarePipeline(ctx context.Context, dir string, s effectTemplate) (*barePipeline, error) {
	b := &barePipeline{shape: s, waiting: map[events.EffectID]chan struct{}{}, queue: commandQueue{ready: make(chan struct{}, 1)},
		last: events.Stored{SHA256: events.ZeroDigest}}
	if err := b.open(ctx, dir); err != nil {
		return nil, errors.Join(fmt.Errorf("bare pipeline: %w", err), b.close(ctx))
	}
	return b, nil
}

func (b *barePipeline) open(ctx context.Context, dir string) error {
	err := b.web.start()
	if err != nil {
		return err
	}
	if b.server, err = openServer(ctx, dir); err != nil {
		return err
	}
	js, err := jetstream.New(b.server.ledger)
	if err != nil {
		return err
	}
	if b.log, err = eventlog.Create(ctx, js, eventlog.Config{LedgerID: bareLedgerID, MaxBytes: 64 << 30}); err != nil {
		return err
	}
	b.server.nats.BoundCaches()
	if err := anchor.Create(vfs.Default, filepath.Join(dir, "anchor"), emptyAnchorMark); err != nil {
		return err
	}
	if b.anchor, err = anchor.Open(vfs.Default, filepath.Join(dir, "anchor")); err != nil {
		return err
	}
	b.deliveries = b.log.Follow("dispatch", 1)
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	b.stop = stop
	b.ended.Go(func() { b.runWriter(running) })
	b.ended.Go(func() { b.consume(running) })
	if b.service, err = endpoint.New(running, b.server.answer, "0.0.0", slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	if err := b.service.Add(wire.EffectSubmit, b.submit); err != nil {
		return err
	}
	if err := b.server.answer.Flush(); err != nil {
		return err
	}
	b.producers, err = dialProducers(b.server.nats.ClientURL(), b.server.seed)
	return err
}

const bareLedgerID events.LedgerID = "bare"

// emptyAnchorMark is the value that the anchor holds while the log is empty.
var emptyAnchorMark = anchor.Mark{LedgerID: bareLedgerID, Fingerprint: events.ZeroDigest, SHA256: events.ZeroDigest}

// fail stops the pipeline, which aborts the measurement.
func (b *barePipeline) fail(err error) {
	b.stop(err)
	b.queue.fail()
}

// submit handles a request to submit an effect.
func (b *barePipeline) submit(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if _, refusal := wire.Decode[wire.SubmitRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	b.submitted.Add(1)
	effect := events.EffectID(ulid.Make().String())
	settled := make(chan struct{})
	b.mu.Lock()
	b.waiting[effect] = settled
	b.mu.Unlock()
	if !b.queue.enqueueAndWait(newCommand(effect, b.shape.submitted)) {
		return nil, newStoppedError(ctx)
	}
	select {
	case <-settled:
		return b.shape.reply, nil
	case <-ctx.Done():
		return nil, newStoppedError(ctx)
	}
}

func newStoppedError(ctx context.Context) *wire.Error {
	return wire.NewError(wire.LedgerUnavailable, fmt.Sprint("the bare pipeline stopped: ", context.Cause(ctx)))
}

// consume dispatches each admitted effect.
func (b *barePipeline) consume(ctx context.Context) {
	for {
		d, err := b.deliveries.Next(ctx)
		if err != nil {
			if ctx.Err() == nil {
				b.fail(err)
			}
			return
		}
		for i := range d.Events {
			if d.Events[i].Type == events.TypeAdmitted {
				b.ended.Go(func() { b.dispatch(ctx, d.Events[i].EffectID) })
			}
		}
	}
}

// dispatch connects, writes the claim, fsyncs its position, sends, records the result and unblocks
// the waiting request.
func (b *barePipeline) dispatch(ctx context.Context, effect events.EffectID) {
	options := httpcall.Options{Now: time.Now, Deadline: time.Now().Add(replyTimeout)}
	conn, err := httpcall.Connect(ctx, b.web.url, options)
	if err != nil {
		b.fail(err)
		return
	}
	defer conn.Close()
	claim := newCommand(effect, b.shape.claimed)
	if !b.queue.enqueueAndWait(claim) {
		return
	}
	mark := emptyAnchorMark
	mark.Seq, mark.SHA256 = claim.entry.Seq, claim.entry.SHA256
	if err := b.anchor.Ensure(context.Background(), mark); err != nil {
		b.fail(err)
		return
	}
	call := httpcall.Call{Method: "POST", URL: b.web.url, Body: chargePayload,
		Header: [][2]string{{"Content-Type", "application/json"}, {"Idempotency-Key", string(effect)}}}
	if answer := conn.Do(ctx, call, options); answer.Sent != httpcall.Answered {
		b.fail(fmt.Errorf("send: %s", answer.Detail))
		return
	}
	if !b.queue.enqueueAndWait(newCommand(effect, b.shape.settled)) {
		return
	}
	b.mu.Lock()
	settled := b.waiting[effect]
	delete(b.waiting, effect)
	b.mu.Unlock()
	close(settled)
}

func (b *barePipeline) clients() []*client.Client { return b.producers }

func (b *barePipeline) usage(ctx context.Context) (logUsage, error) {
	s, err := b.log.Status(ctx)
	return logUsage{entries: int64(s.LastSeq), bytes: int64(s.Bytes)}, err
}

// checkSettled verifies that every request has been sent once and has received a reply.
func (b *barePipeline) checkSettled(_ context.Context, effects int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if left, made := len(b.waiting), b.submitted.Load(); left > 0 || made != int64(effects) {
		return fmt.Errorf("bare pipeline: not every request was completed: %d requests, %d replies, %d pending", made, effects, left)
	}
	return b.web.checkSends(effects)
}

func (b *barePipeline) close(ctx context.Context) error {
	closeAll(b.producers)
	if b.stop != nil {
		b.stop(nil)
	}
	var errs []error
	if b.service != nil {
		errs = append(errs, b.service.Stop())
	}
	b.ended.Wait()
	b.web.close()
	if b.deliveries != nil {
		b.deliveries.Stop()
	}
	if b.anchor != nil {
		errs = append(errs, b.anchor.Close())
	}
	if b.server != nil {
		errs = append(errs, b.server.close(ctx))
	}
	return errors.Join(errs...)
}
