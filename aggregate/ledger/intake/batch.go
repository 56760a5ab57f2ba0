package intake

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
)

// This file reads a batch in about one round trip. The stream's leader returns only one message for each
// call, so the worker reads adjacent ranges of sequence numbers concurrently. A batched direct get is no
// alternative: a lagging replica can return requests that were removed long ago, and the reply mixes the
// server's headers with the producer's.

const (
	// A batch ends after maxBatchRequests requests, or once it has maxBatchBytes. The requests of a full
	// batch fit in one log entry, and leave room for other callers.
	maxBatchRequests = 64
	maxBatchBytes    = 256 << 10
	// batchGrowth is by what factor a batch can be larger than the previous one.
	batchGrowth = 4
	// maxReadsPerRange limits the round trips for a range that has more requests than expected.
	maxReadsPerRange = 4
)

// A readPlan divides the sequence numbers that follow `after` into ranges of the same width. It affects
// only the speed.
type readPlan struct {
	after, width uint64
	ranges       int
}

func firstPlan(after uint64) readPlan { return readPlan{after: after, width: 1, ranges: 1} }

// following returns the plan that follows p, which has returned a batch. It expects the next requests to
// be as large and as far apart as those.
func (p readPlan) following(batch []*request) readPlan {
	var gaps []uint64
	size, last := 1, p.after
	for _, r := range batch {
		gaps = append(gaps, r.seq-last)
		size, last = size+len(r.body), r.seq
	}
	slices.Sort(gaps)
	return readPlan{after: last, width: gaps[(len(gaps)-1)/2],
		ranges: min(batchGrowth*len(batch), maxBatchRequests, 1+maxBatchBytes*len(batch)/size)}
}

// A rangeResult has a principal's consecutive messages from the start of a range. The last one may lie
// beyond the range.
type rangeResult struct {
	messages []*repair.Request
	err      error
}

// A readFunc returns the principal's first message at or after a sequence number.
type readFunc func(from uint64) (*repair.Request, error)

func (p readPlan) start(i int) uint64 { return p.after + 1 + uint64(i)*p.width }

func (p readPlan) readRange(i int, next readFunc) (r rangeResult) {
	for from := p.start(i); from < p.start(i+1) && len(r.messages) < maxReadsPerRange; {
		m, err := next(from)
		if err != nil {
			r.err = err
			break
		}
		r.messages, from = append(r.messages, m), m.Sequence+1
	}
	return r
}

// read returns consecutive messages of the principal. If it returns none, the error is that of the
// first read.
func (p readPlan) read(next readFunc) (all []*repair.Request, _ error) {
	results := make([]rangeResult, p.ranges)
	var reading sync.WaitGroup
	for i := range results {
		reading.Go(func() { results[i] = p.readRange(i, next) })
	}
	reading.Wait()
	last := p.after
	for i, r := range results {
		// Only a message proves that there is none before it. A range that was found empty may have been
		// filled before the next one was read (invariant I2).
		if p.start(i) > last+1 {
			break
		}
		for _, m := range r.messages {
			if m.Sequence > last {
				all, last = append(all, m), m.Sequence
			}
		}
	}
	if len(all) == 0 {
		return nil, results[0].err
	}
	return all, nil
}

// readBatch returns the principal's next requests. It returns none, and no error, only if the stream's
// leader has none.
func (w *worker) readBatch(ctx context.Context, p readPlan) (batch []*request, _ error) {
	messages, err := p.read(func(from uint64) (m *repair.Request, err error) {
		err = w.callAPI(ctx, func(ctx context.Context) (err error) {
			m, err = repair.Get(ctx, w.js, beside.Request{Seq: from, NextFor: w.subject()})
			return err
		})
		return m, err
	})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	size := 0
	for _, m := range messages {
		if len(batch) == maxBatchRequests || size >= maxBatchBytes {
			break
		}
		r := newRequest(w.caller, m.Header, m.Data, events.InstantOf(m.Time), m.AckedSeq)
		r.seq = m.Sequence
		batch, size = append(batch, r), size+len(m.Data)
	}
	return batch, err
}

// readAhead runs [worker.readBatch] in the background. The caller must receive the result. An error
// only empties the batch, because the next read reports it.
func (w *worker) readAhead(ctx context.Context, p readPlan) <-chan []*request {
	result := make(chan []*request, 1)
	go func() {
		batch, _ := w.readBatch(ctx, p)
		result <- batch
	}()
	return result
}
