package bench

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/testkit/queueload"
	"github.com/effectd/effectd/events/wire"
)

// QueueResult is the result of [RunQueue].
type QueueResult struct {
	RawPublishPerS float64    `json:"raw_publish_per_s"` // as in [Result]
	Rows           []QueueRow `json:"rows"`
	// LoneQueuedMS and LoneDirectMS are the times from a request to an idle node until the producer
	// sees that its effect is settled.
	LoneQueuedMS Quantiles `json:"lone_queued_ms"`
	LoneDirectMS Quantiles `json:"lone_direct_ms"`
}

// A QueueRow contains the measurements for one concurrency level.
type QueueRow struct {
	// InFlight is the number of direct requests, or of publishes, that await a reply at a time.
	InFlight   int     `json:"in_flight"`
	QueuedPerS float64 `json:"queued_per_s"` // settled effects per second
	DirectPerS float64 `json:"direct_per_s"`
	Ratio      float64 `json:"ratio"`     // queued_per_s divided by direct_per_s
	RawRatio   float64 `json:"raw_ratio"` // queued_per_s divided by raw_publish_per_s
	// EntriesPerEffect is the average number of log entries for a queued request.
	EntriesPerEffect float64 `json:"entries_per_effect"`
}

// RunQueue compares one producer that publishes to the request queue with one that submits directly.
// It measures the two in alternating rounds (invariant B1).
func RunQueue(ctx context.Context, o Options) (QueueResult, error) {
	return runBench(ctx, o, 3, (*bench).runQueue)
}

func (b *bench) runQueue(ctx context.Context) (QueueResult, error) {
	first, err := b.measureRawPublish(ctx)
	if err != nil {
		return QueueResult{}, err
	}
	var result QueueResult
	for _, n := range b.InFlight {
		row, err := b.measureQueueRow(ctx, n)
		if err != nil {
			return QueueResult{}, err
		}
		result.Rows = append(result.Rows, row)
	}
	b.reportStep("measuring lone requests")
	err = b.withLedger(ctx, &ledgerPipeline{}, func(r *ledgerPipeline) (err error) {
		result.LoneQueuedMS, result.LoneDirectMS, err = b.measureLoneRequests(ctx, r)
		return err
	})
	if err != nil {
		return QueueResult{}, err
	}
	last, err := b.measureRawPublish(ctx)
	if err != nil {
		return QueueResult{}, err
	}
	result.RawPublishPerS = rate(first.within+last.within, first.elapsed+last.elapsed)
	for i := range result.Rows {
		result.Rows[i].RawRatio = roundedRatio(result.Rows[i].QueuedPerS, result.RawPublishPerS, 3)
	}
	return result, nil
}

func (b *bench) measureQueueRow(ctx context.Context, n int) (QueueRow, error) {
	var queued, direct tally
	err := alternate(func() error {
		b.reportStep("%d in flight: the queue", n)
		return b.withLedger(ctx, &ledgerPipeline{}, func(r *ledgerPipeline) error { return b.measureQueued(ctx, r, n, &queued) })
	}, func() error {
		b.reportStep("%d in flight: direct requests", n)
		return b.withLedger(ctx, &ledgerPipeline{}, func(r *ledgerPipeline) error {
			_, err := b.measureSettlement(ctx, r, n, &direct)
			return err
		})
	})
	row := QueueRow{
		InFlight:         n,
		QueuedPerS:       rate(queued.settled.all, queued.settled.elapsed),
		DirectPerS:       rate(direct.settled.within, direct.settled.elapsed),
		EntriesPerEffect: roundedRatio(float64(queued.used.entries), float64(queued.settled.all), 4),
	}
	row.Ratio = roundedRatio(row.QueuedPerS, row.DirectPerS, 3)
	return row, err
}

// measureQueued publishes for one round. The round lasts until every effect is settled, because the
// queue accepts requests faster than the ledger decides them.
func (b *bench) measureQueued(ctx context.Context, r *ledgerPipeline, n int, t *tally) error {
	// Warm up with direct requests, which leave the queue empty.
	warm, err := workload{clients: r.clients(), inFlight: n, wait: wire.WaitTerminal, name: "warm-up", measured: b.WarmUp}.run(ctx)
	if err != nil {
		return err
	}
	before, err := r.usage(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	end := began.Add(b.Duration / rounds)
	published, err := queueload.Publish(ctx, r.producers[0], n, func(i int) (wire.SubmitRequest, bool) {
		return workload{name: "queued"}.newRequest(0, i), i == 0 || time.Now().Before(end)
	})
	if err != nil {
		return err
	}
	if err := r.checkSettled(ctx, warm.all+published); err != nil {
		return err
	}
	t.settled.add(sample{all: published, elapsed: time.Since(began)})
	after, err := r.usage(ctx)
	t.used.entries += after.entries - before.entries
	return err
}

// loneGap is the average pause before a lone request. Each pause is random, so that the requests do
// not fall into step with a timer in the node.
const loneGap = 100 * time.Millisecond

// measureLoneRequests sends one request at a time, alternately through the queue and directly. It
// learns of both outcomes by following the producer's changes.
func (b *bench) measureLoneRequests(ctx context.Context, r *ledgerPipeline) (queued, direct Quantiles, err error) {
	ctx, cancel := context.WithTimeout(ctx, b.Duration+replyTimeout)
	defer cancel()
	c := r.producers[0]
	nextPage, stop := iter.Pull2(c.Changes(ctx, ""))
	defer stop()
	var latencies [2][]time.Duration // queued, direct
	sent := 0
	for end := time.Now().Add(b.Duration); sent < len(latencies) || time.Now().Before(end); sent++ {
		wait.For(ctx, loneGap/2+rand.N(loneGap))
		request, way := workload{name: "lone", wait: wire.WaitNone}.newRequest(0, sent), sent%len(latencies)
		began := time.Now()
		if way == 0 {
			_, err = c.Queue(ctx, request)
		} else {
			_, err = c.Submit(ctx, request)
		}
		if err == nil {
			err = awaitSettledChange(nextPage)
		}
		if err != nil {
			return queued, direct, fmt.Errorf("lone request: %w", err)
		}
		latencies[way] = append(latencies[way], time.Since(began))
	}
	return computeQuantiles(latencies[0]), computeQuantiles(latencies[1]), r.checkSettled(ctx, sent)
}

// awaitSettledChange reads pages of changes until one has a settled effect.
func awaitSettledChange(nextPage func() (wire.Changes, error, bool)) error {
	for {
		page, err, _ := nextPage() // the sequence ends only after an error
		if len(page.Denied) > 0 {
			return fmt.Errorf("the request was denied: %s: %s", page.Denied[0].Code, page.Denied[0].Message)
		}
		if err != nil || slices.ContainsFunc(page.Items, func(e *wire.Effect) bool { return e.State == wire.StateSettled }) {
			return err
		}
	}
}
