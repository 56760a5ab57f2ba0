package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A workload generates requests in a closed loop: each worker waits for a reply before it sends its
// next request.
type workload struct {
	clients  []*client.Client
	inFlight int
	wait     string
	name     string // run ID prefix, unique within a ledger
	distinct bool   // whether every request uses a new account and a new invoice
	warmUp   time.Duration
	measured time.Duration
	left     *atomic.Int64 // number of requests still to send; if nil, only the time limit applies
}

// A sample holds the measurements from running a workload.
type sample struct {
	// all counts every request, including those before and after the measurement window.
	all       int
	within    int // requests that completed in the measurement window
	elapsed   time.Duration
	latencies []time.Duration // latencies of the requests in the window
}

func (s *sample) add(o sample) {
	s.all += o.all
	s.within += o.within
	s.elapsed += o.elapsed
	s.latencies = append(s.latencies, o.latencies...)
}

// run runs the load. If no request completes within the measurement window, as can happen on a
// busy machine, run retries with a longer window.
func (l workload) run(ctx context.Context) (sample, error) {
	total, err := l.runOnce(ctx)
	for err == nil && total.within == 0 {
		l.name, l.warmUp, l.measured = l.name+"-again", 0, max(2*l.measured, time.Millisecond)
		var more sample
		more, err = l.runOnce(ctx)
		total.add(more)
	}
	return total, err
}

// runFixedCount runs the load for a fixed number of requests, with no time limit.
func (l workload) runFixedCount(ctx context.Context, requests int) (sample, error) {
	l.measured, l.left = 1000*time.Hour, new(atomic.Int64)
	l.left.Store(int64(requests))
	began := time.Now()
	s, err := l.runOnce(ctx)
	s.elapsed = time.Since(began)
	return s, err
}

// runOnce runs the load and waits for all requests to finish. It stops at the first unexpected
// reply.
func (l workload) runOnce(ctx context.Context) (sample, error) {
	begin := time.Now().Add(l.warmUp)
	end := begin.Add(l.measured)
	var mu sync.Mutex
	total := sample{elapsed: l.measured}
	group, ctx := errgroup.WithContext(ctx)
	for i := range l.inFlight {
		group.Go(func() error {
			own, err := l.runWorker(ctx, i, begin, end)
			mu.Lock()
			defer mu.Unlock()
			total.add(own)
			return err
		})
	}
	err := group.Wait()
	return total, err
}

// runWorker runs one worker, which sends requests one at a time until the workload's time limit or
// request count is reached.
func (l workload) runWorker(ctx context.Context, worker int, begin, end time.Time) (sample, error) {
	c := l.clients[worker%len(l.clients)]
	var s sample
	for n := 0; ; n++ {
		sent := time.Now()
		if !sent.Before(end) || l.left != nil && l.left.Add(-1) < 0 {
			return s, nil
		}
		effect, err := c.Submit(ctx, l.newRequest(worker, n))
		if err == nil {
			err = l.checkReply(&effect)
		}
		if err != nil {
			return s, fmt.Errorf("%d in flight: %w", l.inFlight, err)
		}
		s.all++
		if got := time.Now(); !got.Before(begin) && got.Before(end) {
			s.within++
			s.latencies = append(s.latencies, got.Sub(sent))
		}
	}
}

// effectsPerRun is the number of effects that share a run ID.
const effectsPerRun = 10

// newRequest builds a worker's nth charge request. Consecutive requests share a run ID in small
// groups, as they would with a real producer.
func (l workload) newRequest(worker, n int) wire.SubmitRequest {
	run := events.RunID(fmt.Sprintf("%s-%d-%d", l.name, worker, n/effectsPerRun))
	step := events.CausalID(fmt.Sprintf("step-%d", n%effectsPerRun))
	body := chargePayload
	if l.distinct {
		body = invoicePayload(uniqueAccountAndInvoice(run, step))
	}
	return wire.SubmitRequest{
		PrepareRequest: wire.PrepareRequest{TaskID: taskID, Operation: "charge", Payload: body,
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}},
		Wait: l.wait, TimeoutMS: replyTimeout.Milliseconds(),
	}
}

// replyTimeout is the maximum time to wait for a single reply.
const replyTimeout = time.Minute

var chargePayload = events.CanonicalOf(struct {
	Account string `json:"account"`
	Amount  int64  `json:"amount"`
	Memo    string `json:"memo"`
}{"acct-7f3a91", chargeAmount, "invoice 2024-118, second part"})

const chargeAmount = 5

var errUnexpectedReply = errors.New("unexpected reply")

// checkReply returns an error unless the reply describes a new effect that has a receipt. If the
// request waited for settlement, the effect must also have succeeded (invariant B2).
func (l workload) checkReply(e *wire.Effect) error {
	switch {
	case e.EffectID == "" || e.Repeat || e.Receipt == nil:
		return fmt.Errorf("%w: expected a new effect with a receipt", errUnexpectedReply)
	case l.wait == wire.WaitTerminal && (e.State != wire.StateSettled || e.Outcome != events.OutcomeSucceeded):
		return fmt.Errorf("%w: the effect has state %q and outcome %q", errUnexpectedReply, e.State, e.Outcome)
	}
	return nil
}
