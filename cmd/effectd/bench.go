package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/bench"
)

// benchCmd measures on scratch directories.
type benchCmd struct {
	InFlight    []int         `name:"in-flight" default:"1,64,512" placeholder:"N" help:"Requests kept open, one row each (default: ${default})."`
	Duration    time.Duration `default:"5s" placeholder:"5s" help:"How long each row is measured on each side (default: ${default})."`
	Effects     int           `placeholder:"N" help:"Instead, have one ledger settle so many effects, and say for each tenth what it needed. The node is a process of its own, with a service over HTTP."`
	Compression string        `enum:"none,s2" default:"none" placeholder:"none|s2" help:"With --effects: how the log is stored (default: ${default})."`
	Service     string        `placeholder:"http|https" help:"Instead, send to a web server on loopback, and compare with plain HTTP on a new connection for each effect."`
	KeepAlive   bool          `name:"keep-alive" help:"With --service: set keep_alive in the operation."`
	Dir         string        `placeholder:"DIR" type:"existingdir" help:"Make the scratch directories here, on the disk that is to be measured (default: the directory for temporary files)."`
}

// Run implements the command.
func (c *benchCmd) Run(e *env) error {
	switch {
	case c.Service != "" && c.Service != "http" && c.Service != "https":
		return clierr.Usage("--service: want http or https", "effectd bench --service https")
	case c.KeepAlive && c.Service == "":
		return clierr.Usage("--keep-alive: needs --service", "effectd bench --service https --keep-alive")
	case c.Service != "" && c.Effects != 0:
		return clierr.Usage("--service and --effects are separate measurements", "run one after the other")
	case c.Effects != 0:
		return c.grow(e)
	}
	if c.Compression != "none" {
		return clierr.Usage("--compression: it is measured on a ledger that grows", "add --effects 100000")
	}
	o := bench.Options{InFlight: c.InFlight, Duration: c.Duration, Dir: c.Dir}
	if err := o.Validate(); err != nil {
		return clierr.Usage(err.Error(), "effectd bench --help")
	}
	mayTake(2 << 30) // producers, servers and nodes are one process here
	if c.Service != "" {
		return c.transport(e, o)
	}
	steps := newSteps(e.err)
	o.Progress = steps.step
	result, err := bench.Run(e.ctx, o)
	steps.end()
	if err != nil {
		return err
	}
	e.show(result, func(p *page) { benchPage(p, &result) })
	return nil
}

// transport measures the real HTTP adapter.
func (c *benchCmd) transport(e *env, o bench.Options) error {
	steps := newSteps(e.err)
	o.Progress = steps.step
	result, err := bench.RunTransport(e.ctx, o, bench.Transport{Service: c.Service, KeepAlive: c.KeepAlive})
	steps.end()
	if err != nil {
		return err
	}
	e.show(result, func(p *page) {
		p.row("IN FLIGHT", "EFFECTS/S", "PLAIN HTTP/S", "RATIO", "SETTLED P50", "P99", "CONNECTIONS/EFFECT", "FULL HANDSHAKES/EFFECT")
		for _, row := range result.Rows {
			p.row(strconv.Itoa(row.InFlight), perSecond(row.EffectsPerS), perSecond(row.PlainHTTPPerS), fmt.Sprintf("%.2f", row.Ratio),
				milliseconds(row.SettledMS.P50), milliseconds(row.SettledMS.P99),
				fmt.Sprintf("%.3f", row.ConnectionsPerEffect), fmt.Sprintf("%.3f", row.FullHandshakesPerEffect))
		}
		p.line("")
		p.line("Plain HTTP opens a new connection for each effect. The web server runs in this process.")
	})
	return nil
}

// grow runs one ledger to a number of effects.
func (c *benchCmd) grow(e *env) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	if c.Effects < 10 {
		return clierr.Usage("--effects: want at least 10 effects", "effectd bench --help")
	}
	mayTake(2 << 30) // the server alone is started in this process, and the node is not
	steps := newSteps(e.err)
	o := bench.GrowthOptions{Effects: c.Effects, Compression: c.Compression, Program: program, Dir: c.Dir, Progress: steps.step}
	if len(c.InFlight) == 1 {
		o.InFlight = c.InFlight[0]
	}
	result, err := bench.Grow(e.ctx, o)
	steps.end()
	if err != nil {
		return err
	}
	e.show(result, func(p *page) {
		p.row("EFFECTS", "EFFECTS/S", "SETTLED P50", "P99", "MEMORY", "DISK")
		for _, t := range result.Tenths {
			p.row(strconv.Itoa(t.Effects), perSecond(t.EffectsPerS), milliseconds(t.SettledMS.P50), milliseconds(t.SettledMS.P99), size(t.ResidentBytes), size(t.DiskBytes))
		}
		p.line("")
		p.line(fmt.Sprintf("%d in flight. After a kill the node serves in %.0f ms; the NATS server alone needs %.0f ms for the same store. To verify the log takes %.1f s.",
			result.InFlight, result.StartMS, result.BareStartMS, result.VerifyMS/1000))
		p.line(fmt.Sprintf("For comparison, an empty ledger settles %s effects a second. The node took %s of memory at most. The log takes %s of disk for an effect (compression: %s); DISK also counts feed, projection and tree.",
			perSecond(result.FreshPerS), size(result.PeakResidentBytes), size(int64(result.LogBytesPerEffect)), c.Compression))
	})
	return nil
}

// benchPage shows what was measured.
func benchPage(p *page, r *bench.Result) {
	p.row("IN FLIGHT", "EFFECTS/S", "BARE/S", "RATIO", "ADMITTED P50", "P99", "SETTLED P50", "P99", "ENTRIES/EFFECT", "LOG/EFFECT")
	for _, row := range r.Rows {
		p.row(strconv.Itoa(row.InFlight), perSecond(row.EffectsPerS), perSecond(row.BarePerS), fmt.Sprintf("%.2f", row.Ratio),
			milliseconds(row.AdmittedMS.P50), milliseconds(row.AdmittedMS.P99), milliseconds(row.SettledMS.P50), milliseconds(row.SettledMS.P99),
			fmt.Sprintf("%.3f", row.EntriesPerEffect), size(int64(row.LogBytesPerEffect)))
	}
	p.line("")
	p.line("Durable publishes one at a time: " + perSecond(r.RawPublishPerS) + "/s. Bare is the same pipeline without rules, digests, policy and projection.")
}

func perSecond(v float64) string { return fmt.Sprintf("%.0f", v) }

func milliseconds(v float64) string { return fmt.Sprintf("%.1f ms", v) }

// steps shows on a terminal what is done now, and nothing elsewhere.
type steps struct {
	all *mpb.Progress
	bar *mpb.Bar
	now atomic.Value // string: the bar is drawn by another goroutine
}

func newSteps(out io.Writer) *steps {
	return &steps{all: mpb.New(mpb.WithOutput(out), mpb.WithWidth(40))}
}

func (s *steps) text(decor.Statistics) string { return s.now.Load().(string) }

// step is told what begins, and how many steps of all are done.
func (s *steps) step(what string, done, total int) {
	s.now.Store(what)
	if s.bar == nil {
		s.bar = s.all.AddBar(int64(total), mpb.BarRemoveOnComplete(), mpb.AppendDecorators(decor.Any(s.text)))
	}
	s.bar.SetCurrent(int64(done))
}

func (s *steps) end() {
	if s.bar != nil {
		s.bar.Abort(true)
	}
	s.all.Wait()
}
