package lab

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/effectd/effectd/cmd/effectd/internal/bench"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
)

// BenchCmd runs benchmarks in temporary directories.
type BenchCmd struct {
	InFlight    []int         `name:"in-flight" default:"1,64,512" placeholder:"N" help:"Concurrency levels to measure. Each level produces one row (default: ${default}). With --effects or --controls, give one level (default: 256)."`
	Duration    time.Duration `default:"5s" placeholder:"5s" help:"How long to run effectd and the baseline at each concurrency level (default: ${default}). It does not apply to --effects or --controls."`
	Effects     int           `placeholder:"N" help:"Fill one ledger with N settled effects instead of comparing with a baseline. Throughput, memory use and disk use are reported at every 10% of progress."`
	Compression string        `enum:"none,s2" default:"none" placeholder:"none|s2" help:"With --effects: compression algorithm for the log (default: ${default})."`
	Archive     bool          `help:"With --effects: archive the log while it grows, and compare with an unarchived ledger."`
	Service     string        `placeholder:"http|https" help:"Send effects over this protocol, and compare with a node that opens a new plain HTTP connection for each effect."`
	KeepAlive   bool          `name:"keep-alive" help:"With --service: reuse connections by enabling the operation's keep_alive setting."`
	API         bool          `name:"api" help:"Submit effects through the HTTP API, and compare with submitting them through NATS."`
	Queue       bool          `help:"Publish requests to the queue as one producer, and compare with direct requests and with durable publishes."`
	Controls    bool          `help:"Measure the overhead of business keys and limits by comparing two ledgers. One applies both to every effect, and the other uses neither. Use --effects to set the number of effects per ledger (default: 20000)."`
	Dir         string        `placeholder:"DIR" type:"existingdir" help:"Directory for temporary data, on the disk that you want to measure (default: the system's temporary directory)."`
}

// Run implements the command.
func (c *BenchCmd) Run(e *cli.Env) error {
	if !signal.Ignored(syscall.SIGHUP) { // a closed terminal must not leave the scratch directory
		ctx, stop := signal.NotifyContext(e.Ctx, syscall.SIGHUP)
		defer stop()
		e.Ctx = ctx
	}
	err := c.run(e)
	if err != nil && e.Ctx.Err() != nil {
		return e.Ctx.Err() // the load's own error would report an outage
	}
	return err
}

func (c *BenchCmd) run(e *cli.Env) error {
	switch {
	case c.Service != "" && c.Service != "http" && c.Service != "https":
		return clierr.Usage("--service must be http or https", "effectd bench --service https")
	case c.KeepAlive && c.Service == "":
		return clierr.Usage("--keep-alive requires --service", "effectd bench --service https --keep-alive")
	case c.Service != "" && c.Effects != 0:
		return clierr.Usage("--service and --effects cannot be used together", "run the two benchmarks separately")
	case c.API && (c.Service != "" || c.Effects != 0):
		return clierr.Usage("--api cannot be used with --service or --effects", "run the benchmarks separately")
	case c.Controls && (c.API || c.Service != ""):
		return clierr.Usage("--controls cannot be used with --api or --service", "run the benchmarks separately")
	case c.Queue && (c.API || c.Controls || c.Effects != 0 || c.Service != ""):
		return clierr.Usage("--queue cannot be used with --api, --controls, --effects or --service", "run the benchmarks separately")
	case c.Controls:
		return c.runGrowthBench(e)
	case c.Archive && c.Effects == 0:
		return clierr.Usage("--archive requires --effects", "add --effects 100000")
	case c.Effects != 0:
		return c.runGrowthBench(e)
	}
	if c.Compression != "none" {
		return clierr.Usage("--compression requires --effects", "add --effects 100000")
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	o := bench.Options{InFlight: c.InFlight, Duration: c.Duration, Dir: c.Dir, Program: program}
	if err := o.Validate(); err != nil {
		return clierr.Usage(err.Error(), "effectd bench --help")
	}
	cli.RaiseMemoryLimitForLoad()
	cli.UseHugePages()
	switch {
	case c.Queue:
		return measure(e, &o, &o.Progress, bench.RunQueue, printQueueBench)
	case c.API:
		return measure(e, &o, &o.Progress, bench.RunAPI, printAPIBench)
	case c.Service != "":
		return measure(e, &o, &o.Progress, func(ctx context.Context, o bench.Options) (bench.TransportResult, error) {
			return bench.RunTransport(ctx, o, bench.Transport{Service: c.Service, KeepAlive: c.KeepAlive})
		}, printTransportBench)
	}
	return measure(e, &o, &o.Progress, bench.Run, printBenchResult)
}

// measure runs a benchmark and shows its result. progress is the field of o that gets the progress bar.
func measure[O, R any](e *cli.Env, o *O, progress *func(string, int, int), run func(context.Context, O) (R, error), print func(*cli.Page, *R)) error {
	steps := newStepBar(e.Err)
	*progress = steps.setStep
	result, err := run(e.Ctx, *o)
	steps.close()
	if err != nil {
		return err
	}
	e.Show(result, func(p *cli.Page) { print(p, &result) })
	return nil
}

func printQueueBench(p *cli.Page, result *bench.QueueResult) {
	p.Row("IN FLIGHT", "QUEUED/S", "DIRECT/S", "RATIO", "RATIO TO PUBLISHES", "ENTRIES/EFFECT")
	for _, row := range result.Rows {
		p.Row(strconv.Itoa(row.InFlight), formatRate(row.QueuedPerS), formatRate(row.DirectPerS), fmt.Sprintf("%.2f", row.Ratio),
			fmt.Sprintf("%.2f", row.RawRatio), fmt.Sprintf("%.3f", row.EntriesPerEffect))
	}
	p.Line("")
	p.Line("Sequential durable publishes: " + formatRate(result.RawPublishPerS) + "/s. The other rates count settled effects. " +
		"For the queue, IN FLIGHT limits only the publishes, so more effects can be underway.")
	p.Line(fmt.Sprintf("A producer that follows its changes sees a lone request settled after %s through the queue, and after %s "+
		"directly (medians). That includes the delay of effect.changes.",
		formatMilliseconds(result.LoneQueuedMS.P50), formatMilliseconds(result.LoneDirectMS.P50)))
}

func printAPIBench(p *cli.Page, result *bench.APIResult) {
	p.Row("IN FLIGHT", "BY HTTP/S", "BY NATS/S", "RATIO", "HTTP P50", "P99", "NATS P50", "P99")
	for _, row := range result.Rows {
		p.Row(strconv.Itoa(row.InFlight), formatRate(row.HTTPPerS), formatRate(row.NATSPerS), fmt.Sprintf("%.2f", row.Ratio),
			formatMilliseconds(row.HTTPSettledMS.P50), formatMilliseconds(row.HTTPSettledMS.P99),
			formatMilliseconds(row.NATSSettledMS.P50), formatMilliseconds(row.NATSSettledMS.P99))
	}
	p.Line("")
	p.Line("Each request waits until its effect is settled. The clients run in this process, without TLS.")
}

func printTransportBench(p *cli.Page, result *bench.TransportResult) {
	p.Row("IN FLIGHT", "EFFECTS/S", "PLAIN HTTP/S", "RATIO", "SETTLED P50", "P99", "CONNECTIONS/EFFECT", "FULL HANDSHAKES/EFFECT")
	for _, row := range result.Rows {
		p.Row(strconv.Itoa(row.InFlight), formatRate(row.EffectsPerS), formatRate(row.PlainHTTPPerS), fmt.Sprintf("%.2f", row.Ratio),
			formatMilliseconds(row.SettledMS.P50), formatMilliseconds(row.SettledMS.P99),
			fmt.Sprintf("%.3f", row.ConnectionsPerEffect), fmt.Sprintf("%.3f", row.FullHandshakesPerEffect))
	}
	p.Line("")
	p.Line("With plain HTTP, the node opens a new connection for each effect. The web server runs in this process.")
}

// runGrowthBench runs one of the benchmarks with a fixed number of effects.
func (c *BenchCmd) runGrowthBench(e *cli.Env) error {
	if c.Effects != 0 && c.Effects < 10 {
		return clierr.Usage("--effects must be at least 10", "effectd bench --help")
	}
	cli.RaiseMemoryLimitForLoad()
	program, err := os.Executable()
	if err != nil {
		return err
	}
	o := bench.GrowthOptions{Effects: c.Effects, Compression: c.Compression, Program: program, Dir: c.Dir}
	if len(c.InFlight) == 1 {
		o.InFlight = c.InFlight[0]
	}
	switch {
	case c.Controls:
		return measure(e, &o, &o.Progress, bench.RunControls, printControlsBench)
	case c.Archive:
		return measure(e, &o, &o.Progress, bench.GrowArchived, printArchiveBench)
	}
	return measure(e, &o, &o.Progress, bench.Grow, c.printGrowthBench)
}

func printControlsBench(p *cli.Page, result *bench.Controls) {
	p.Row("CONTROLS", "EFFECTS/S", "SETTLED P50", "P99", "PEAK MEMORY")
	for i, r := range []bench.ControlsRun{result.Without, result.With} {
		p.Row([]string{"none", "keys and limits"}[i], formatRate(r.EffectsPerS), formatMilliseconds(r.SettledMS.P50), formatMilliseconds(r.SettledMS.P99), display.Size(r.PeakResidentBytes))
	}
	p.Line("")
	p.Line(fmt.Sprintf("Throughput ratio: %.2f. Each ledger settled %d effects, with up to %d in flight. Every "+
		"effect used a different invoice and account.",
		result.Ratio, result.Effects, result.InFlight))
}

func (c *BenchCmd) printGrowthBench(p *cli.Page, result *bench.Growth) {
	printGrowthRows(p, result.Tenths)
	p.Line(fmt.Sprintf("Measured with up to %d in flight. After being killed, the node restarts in %.0f ms; a bare NATS server "+
		"starts in %.0f ms on the same store. Verifying the log takes %.1f s.",
		result.InFlight, result.StartMS, result.BareStartMS, result.VerifyMS/1000))
	p.Line(fmt.Sprintf("For comparison, an empty ledger settles %s effects per second. The node's peak memory use was "+
		"%s. The log uses %s of disk space per effect (compression: %s). The DISK column also includes the feed, the projection and the Merkle tree.",
		formatRate(result.FreshPerS), display.Size(result.PeakResidentBytes), display.Size(int64(result.LogBytesPerEffect)), c.Compression))
}

func printGrowthRows(p *cli.Page, tenths []bench.Tenth) {
	p.Row("EFFECTS", "EFFECTS/S", "SETTLED P50", "P99", "MEMORY", "DISK")
	for _, t := range tenths {
		p.Row(strconv.Itoa(t.Effects), formatRate(t.EffectsPerS), formatMilliseconds(t.SettledMS.P50), formatMilliseconds(t.SettledMS.P99), display.Size(t.ResidentBytes), display.Size(t.DiskBytes))
	}
	p.Line("")
}

func printArchiveBench(p *cli.Page, r *bench.ArchiveGrowth) {
	printGrowthRows(p, r.Tenths)
	p.Field("rate", fmt.Sprintf("%s/s, which is %.2f times the rate without archiving (%s/s), with up to %d in flight", formatRate(r.EffectsPerS), r.Ratio, formatRate(r.UnarchivedPerS), r.InFlight))
	p.Field("largest stream", display.Size(r.MaxStreamBytes))
	p.Field("archive", display.Size(int64(r.ArchiveBytesPerEffect))+" per effect")
	p.Field("projection, tree", display.Size(int64(r.OtherBytesPerEffect))+" per effect")
	p.Field("peak memory", display.Size(r.PeakResidentBytes))
	p.Field("restart after kill", fmt.Sprintf("%.0f ms at the end of the run, %.0f ms after the first 10%% of the effects (medians of 5)", r.StartMS, r.FirstStartMS))
	p.Field("verify", fmt.Sprintf("%.1f s", r.VerifyMS/1000))
}

// printBenchResult shows the benchmark results.
func printBenchResult(p *cli.Page, r *bench.Result) {
	p.Row("IN FLIGHT", "EFFECTS/S", "BARE/S", "RATIO", "ADMITTED P50", "P99", "SETTLED P50", "P99", "ENTRIES/EFFECT", "LOG/EFFECT")
	for _, row := range r.Rows {
		p.Row(strconv.Itoa(row.InFlight), formatRate(row.EffectsPerS), formatRate(row.BarePerS), fmt.Sprintf("%.2f", row.Ratio),
			formatMilliseconds(row.AdmittedMS.P50), formatMilliseconds(row.AdmittedMS.P99), formatMilliseconds(row.SettledMS.P50), formatMilliseconds(row.SettledMS.P99),
			fmt.Sprintf("%.3f", row.EntriesPerEffect), display.Size(int64(row.LogBytesPerEffect)))
	}
	p.Line("")
	p.Line("Sequential durable publishes: " + formatRate(r.RawPublishPerS) + "/s. BARE is the baseline, which runs the same pipeline as effectd but without rules, digests, policy or projection.")
	p.Line("ADMITTED is from separate rounds, in which requests wait only for their admission.")
}

func formatRate(v float64) string { return fmt.Sprintf("%.0f", v) }

func formatMilliseconds(v float64) string { return fmt.Sprintf("%.1f ms", v) }

// A stepBar shows the current step as a progress bar. It prints nothing unless the output is a
// terminal.
type stepBar struct {
	container *mpb.Progress
	bar       *mpb.Bar
	label     atomic.Value // the current label; atomic because another goroutine renders it
}

func newStepBar(out io.Writer) *stepBar {
	return &stepBar{container: mpb.New(mpb.WithOutput(out), mpb.WithWidth(40))}
}

func (s *stepBar) renderLabel(decor.Statistics) string { return s.label.Load().(string) }

// setStep sets the current step's label and the number of completed steps.
func (s *stepBar) setStep(label string, done, total int) {
	s.label.Store(label)
	if s.bar == nil {
		s.bar = s.container.AddBar(int64(total), mpb.BarRemoveOnComplete(), mpb.AppendDecorators(decor.Any(s.renderLabel)))
	}
	s.bar.SetCurrent(int64(done))
}

func (s *stepBar) close() {
	if s.bar != nil {
		s.bar.Abort(true)
	}
	s.container.Wait()
}
