package bench

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A pipeline is one of the two systems that the benchmark compares: a real ledger or the bare
// baseline.
type pipeline interface {
	clients() []*client.Client
	usage(ctx context.Context) (logUsage, error)
	// checkSettled verifies that the pipeline has handled exactly the given number of effects, and
	// that none of them is still pending.
	checkSettled(ctx context.Context, effects int) error
	close(ctx context.Context) error
}

// bench holds the state of one benchmark run.
type bench struct {
	Options
	shape effectTemplate
	done  int // number of completed steps
	all   int
}

// Run runs the benchmark in temporary directories and removes them afterwards.
func Run(ctx context.Context, o Options) (Result, error) {
	return runBench(ctx, o, 3, (*bench).run)
}

// runBench runs a benchmark that has the given number of steps besides its rounds.
func runBench[R any](ctx context.Context, o Options, steps int, run func(*bench, context.Context) (R, error)) (none R, _ error) {
	if err := o.Validate(); err != nil {
		return none, err
	}
	b := &bench{Options: o.withDefaults()}
	b.all = steps + len(b.InFlight)*2*rounds
	result, err := run(b, ctx)
	if err != nil {
		return none, fmt.Errorf("bench: %w", err)
	}
	return result, nil
}

func (b *bench) run(ctx context.Context) (Result, error) {
	first, err := b.measureRawPublish(ctx)
	if err != nil {
		return Result{}, err
	}
	// The events of one effect on a real ledger are the templates for the bare pipeline.
	b.reportStep("sampling one effect")
	if err := b.withLedger(ctx, &ledgerPipeline{}, func(r *ledgerPipeline) (err error) {
		b.shape, err = captureShape(ctx, r)
		return err
	}); err != nil {
		return Result{}, err
	}
	var result Result
	for _, n := range b.InFlight {
		row, err := b.measureRow(ctx, n)
		if err != nil {
			return Result{}, err
		}
		result.Rows = append(result.Rows, row)
	}
	last, err := b.measureRawPublish(ctx)
	if err != nil {
		return Result{}, err
	}
	result.RawPublishPerS = rate(first.within+last.within, first.elapsed+last.elapsed)
	return result, nil
}

// reportStep reports progress at the start of a step.
func (b *bench) reportStep(format string, args ...any) {
	b.Progress(fmt.Sprintf(format, args...), b.done, b.all)
	b.done++
}

// withLedger opens lp in a temporary directory, and runs f on it.
func (b *bench) withLedger(ctx context.Context, lp *ledgerPipeline, f func(*ledgerPipeline) error) error {
	return b.withScratchDir(func(dir string) error {
		lp.data, lp.program, lp.service.sent = filepath.Join(dir, "data"), b.Program, b.sent
		err := lp.open(ctx)
		if err == nil {
			err = f(lp)
		}
		return errors.Join(err, lp.close(ctx))
	})
}

// A tally accumulates one pipeline's measurements across rounds.
type tally struct {
	settled  sample
	admitted sample
	used     logUsage
}

// alternate runs the rounds in the order A B B A, so that a steady drift in machine speed cancels
// out.
func alternate(a, b func() error) error {
	for range rounds {
		if err := a(); err != nil {
			return err
		}
		if err := b(); err != nil {
			return err
		}
		a, b = b, a
	}
	return nil
}

// measureRow measures both pipelines with n requests in flight.
func (b *bench) measureRow(ctx context.Context, n int) (Row, error) {
	var real, bare tally
	err := alternate(func() error { return b.runLedgerRound(ctx, n, &real) }, func() error { return b.runBareRound(ctx, n, &bare) })
	if err != nil {
		return Row{}, err
	}
	row := Row{
		InFlight:             n,
		EffectsPerS:          rate(real.settled.within, real.settled.elapsed),
		BarePerS:             rate(bare.settled.within, bare.settled.elapsed),
		AdmittedMS:           computeQuantiles(real.admitted.latencies),
		SettledMS:            computeQuantiles(real.settled.latencies),
		EntriesPerEffect:     roundedRatio(float64(real.used.entries), float64(real.settled.all), 4),
		BareEntriesPerEffect: roundedRatio(float64(bare.used.entries), float64(bare.settled.all), 4),
		LogBytesPerEffect:    roundedRatio(float64(real.used.bytes), float64(real.settled.all), 1),
	}
	row.Ratio = roundedRatio(row.EffectsPerS, row.BarePerS, 3)
	return row, nil
}

func (b *bench) runLedgerRound(ctx context.Context, n int, t *tally) error {
	b.reportStep("measuring effectd with %d requests in flight", n)
	return b.withLedger(ctx, &ledgerPipeline{}, func(r *ledgerPipeline) error { return b.runLedgerWorkloads(ctx, r, n, t) })
}

// runLedgerWorkloads runs two workloads against the ledger. In the first, each request waits for
// its effect to be settled. In the second, it waits only for the effect to be admitted.
func (b *bench) runLedgerWorkloads(ctx context.Context, r *ledgerPipeline, n int, t *tally) error {
	served, err := b.measureSettlement(ctx, r, n, t)
	if err != nil {
		return err
	}
	l := workload{clients: r.clients(), inFlight: n, wait: wire.WaitAdmitted, name: "admitted", warmUp: b.WarmUp / 4, measured: b.Duration / rounds / 2}
	admitted, err := l.run(ctx)
	if err != nil {
		return err
	}
	t.admitted.add(admitted)
	return r.checkSettled(ctx, served+admitted.all)
}

func (b *bench) runBareRound(ctx context.Context, n int, t *tally) error {
	b.reportStep("measuring the bare pipeline with %d requests in flight", n)
	return b.withScratchDir(func(dir string) error {
		p, err := openBarePipeline(ctx, dir, b.shape)
		if err != nil {
			return err
		}
		_, err = b.measureSettlement(ctx, p, n, t)
		return errors.Join(err, p.close(ctx))
	})
}

// measureSettlement measures the time from request to settlement, and returns the number of effects
// that it submitted.
func (b *bench) measureSettlement(ctx context.Context, s pipeline, n int, t *tally) (int, error) {
	before, err := s.usage(ctx)
	if err != nil {
		return 0, err
	}
	l := workload{clients: s.clients(), inFlight: n, wait: wire.WaitTerminal, name: "settled", warmUp: b.WarmUp, measured: b.Duration / rounds}
	sample, err := l.run(ctx)
	if err != nil {
		return 0, err
	}
	if err := s.checkSettled(ctx, sample.all); err != nil {
		return 0, err
	}
	after, err := s.usage(ctx)
	if err != nil {
		return 0, err
	}
	t.settled.add(sample)
	t.used.entries += after.entries - before.entries
	t.used.bytes += after.bytes - before.bytes
	return sample.all, nil
}

// measureRawPublish measures how fast 1 KiB messages can be durably published to a stream, one at a
// time.
func (b *bench) measureRawPublish(ctx context.Context) (out sample, err error) {
	b.reportStep("durable publishes")
	err = b.withScratchDir(func(dir string) error {
		server, err := openServer(ctx, dir)
		if err != nil {
			return err
		}
		out, err = b.runPublishLoop(ctx, server)
		return errors.Join(err, server.close(ctx))
	})
	return out, err
}

// runPublishLoop publishes to a stream that has the same configuration as a ledger's log.
func (b *bench) runPublishLoop(ctx context.Context, server *server) (sample, error) {
	js, err := jetstream.New(server.ledger, jetstream.WithDefaultTimeout(replyTimeout))
	if err == nil {
		_, err = js.CreateStream(ctx, eventlog.Config{MaxBytes: 64 << 30}.StreamConfig())
	}
	if err != nil {
		return sample{}, fmt.Errorf("create the stream: %w", err)
	}
	body := make([]byte, 1<<10)
	begin := time.Now().Add(b.WarmUp / 4)
	end := begin.Add(b.Duration / 4)
	var out sample
	ack := &jetstream.PubAck{}
	for now := time.Now(); now.Before(end) || out.within == 0; now = time.Now() {
		ack, err = js.Publish(ctx, wire.LogSubject, body, jetstream.WithMsgID(ulid.Make().String()), jetstream.WithExpectLastSequence(ack.Sequence))
		if err != nil {
			return sample{}, fmt.Errorf("publish: %w", err)
		}
		if !now.Before(begin) {
			out.within++
		}
	}
	out.elapsed = time.Since(begin)
	return out, nil
}
