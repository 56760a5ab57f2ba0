package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events/wire"
)

// GrowthOptions configures [Grow] and [RunControls]. Zero values select the defaults.
type GrowthOptions struct {
	Effects  int    // final number of effects
	InFlight int    // concurrent requests (default 256)
	Program  string // path of the effectd binary
	Dir      string // parent of the scratch directory; see [Options]
	// Compression is the value of the `compression` setting in the ledger's effectd.yaml. By
	// default, compression is off.
	Compression string
	Progress    func(step string, done, total int)
}

// Growth reports a ledger's performance and resource usage as it grows.
type Growth struct {
	InFlight int     `json:"in_flight"`
	Tenths   []Tenth `json:"tenths"`
	// FreshPerS is the throughput of a new ledger over its first 10,000 effects, or over a tenth of
	// [GrowthOptions.Effects] if that is fewer. To cancel out drift in machine speed, it is
	// measured in alternation with the last tenth of the main ledger's effects.
	FreshPerS         float64 `json:"fresh_per_s"`
	PeakResidentBytes int64   `json:"peak_resident_bytes"` // peak RSS of the node
	// LogBytesPerEffect is the disk space that the log uses per effect.
	LogBytesPerEffect float64 `json:"log_bytes_per_effect"`
	// StartMS is how long the node takes to become ready when it is started after a kill. For
	// comparison, BareStartMS is how long the NATS server takes to start on the same store without
	// a node.
	StartMS     float64 `json:"start_ms"`
	BareStartMS float64 `json:"bare_start_ms"`
	VerifyMS    float64 `json:"verify_ms"`
}

// A Tenth contains the measurements for one tenth of the effects.
type Tenth struct {
	Effects       int       `json:"effects"` // total number of effects so far
	EffectsPerS   float64   `json:"effects_per_s"`
	SettledMS     Quantiles `json:"settled_ms"`
	ResidentBytes int64     `json:"resident_bytes"` // RSS of the node
	DiskBytes     int64     `json:"disk_bytes"`     // size of the data directory
}

const (
	tenths             = 10
	freshLedgerEffects = 10_000

	defaultGrowthInFlight = 256
)

// withScratchDir validates the options, and runs f in a temporary directory.
func (o GrowthOptions) withScratchDir(f func(dir string) error) error {
	if o.Effects < tenths || o.InFlight < 1 || o.InFlight > MaxInFlight {
		return fmt.Errorf("the benchmark requires at least %d effects and between 1 and %d requests in flight", tenths, MaxInFlight)
	}
	if o.Program == "" {
		return errors.New("the benchmark requires the path of the effectd binary")
	}
	if err := (Options{Dir: o.Dir}).withScratchDir(f); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	return nil
}

// Grow starts a node in a child process and submits effects, which the node sends to a local HTTP
// service, until the ledger has o.Effects effects. It then kills the node and measures how long the
// node takes to restart.
func Grow(ctx context.Context, o GrowthOptions) (result Growth, err error) {
	o.InFlight = cmp.Or(o.InFlight, defaultGrowthInFlight)
	err = o.withScratchDir(func(dir string) (err error) {
		g := o.newRun(&ledgerPipeline{data: filepath.Join(dir, "data")})
		result, err = g.run(ctx)
		return errors.Join(err, g.close(ctx))
	})
	return result, err
}

// A growthRun fills a ledger whose node is a child process.
type growthRun struct {
	GrowthOptions
	*ledgerPipeline
	distinct bool // whether every request uses a new account and a new invoice
	settled  int
}

func (o GrowthOptions) newRun(lp *ledgerPipeline) *growthRun {
	lp.program = o.Program
	lp.settings += "compression: " + cmp.Or(o.Compression, "none") + "\n"
	return &growthRun{GrowthOptions: o, ledgerPipeline: lp}
}

func (g *growthRun) run(ctx context.Context) (out Growth, err error) {
	if err := g.open(ctx); err != nil {
		return out, err
	}
	out.InFlight = g.InFlight
	var fresh sample
	for n := range tenths {
		g.Progress(fmt.Sprintf("%d effects", g.Effects/tenths*(n+1)), n, tenths+1)
		tenth, err := g.growOneTenth(ctx, n, &fresh)
		if err != nil {
			return out, err
		}
		out.Tenths = append(out.Tenths, tenth)
	}
	g.Progress("restarting and verifying", tenths, tenths+1)
	if out.PeakResidentBytes, err = g.process.Peak(); err != nil {
		return out, err
	}
	g.kill()
	out.FreshPerS = rate(fresh.within, fresh.elapsed)
	log, err := dirSize(filepath.Join(g.data, "nats", "jetstream", natsserver.LedgerAccount, "streams", wire.LogStream))
	if err != nil {
		return out, err
	}
	out.LogBytesPerEffect = roundedRatio(float64(log), float64(g.settled), 1)
	err = g.measureRestart(ctx, &out)
	return out, err
}

// measureFreshLedger measures the throughput of a new, empty ledger.
func (g *growthRun) measureFreshLedger(ctx context.Context, sum *sample) error {
	other := g.newRun(&ledgerPipeline{data: g.data + "-fresh"})
	err := other.open(ctx)
	if err == nil {
		var s sample
		s, err = other.settleEffects(ctx, "fresh", min(freshLedgerEffects, g.Effects/tenths))
		sum.add(s)
	}
	return errors.Join(err, other.close(ctx), os.RemoveAll(other.data))
}

// settleEffects submits the given number of effects and verifies that each was sent once.
func (g *growthRun) settleEffects(ctx context.Context, name string, effects int) (sample, error) {
	return g.settleWithWorkers(ctx, g.InFlight, name, effects)
}

// settleWithWorkers is like [growthRun.settleEffects], but uses the given number of workers.
func (g *growthRun) settleWithWorkers(ctx context.Context, workers int, name string, effects int) (sample, error) {
	s, err := workload{clients: g.producers, inFlight: workers, wait: wire.WaitTerminal, name: name, distinct: g.distinct}.runFixedCount(ctx, effects)
	g.settled += effects
	if err == nil {
		err = g.service.checkSends(g.settled)
	}
	return s, err
}

// growOneTenth settles the nth tenth of the effects. During the last tenth, it pauses regularly to
// measure a new, empty ledger for comparison, and adds those measurements to `fresh`.
func (g *growthRun) growOneTenth(ctx context.Context, n int, fresh *sample) (t Tenth, err error) {
	var s sample
	for left := g.Effects / tenths; left > 0; {
		turn := left
		if n == tenths-1 {
			turn = min(left, 2*freshLedgerEffects)
			if err := g.measureFreshLedger(ctx, fresh); err != nil {
				return t, err
			}
		}
		part, err := g.settleEffects(ctx, fmt.Sprintf("tenth-%d-%d", n, s.all/freshLedgerEffects), turn)
		if err != nil {
			return t, err
		}
		s.add(part)
		left -= turn
	}
	t.Effects, t.EffectsPerS, t.SettledMS = g.settled, rate(s.within, s.elapsed), computeQuantiles(s.latencies)
	if t.ResidentBytes, err = g.process.Resident(); err != nil {
		return t, err
	}
	t.DiskBytes, err = dirSize(g.data)
	return t, err
}

// measureRestart measures how long the NATS server and the node take to start after a kill, and how
// long the `verify` command takes.
func (g *growthRun) measureRestart(ctx context.Context, out *Growth) error {
	// Measure twice and keep the second result, so that the page cache is as warm as it will be
	// when the node's startup is measured.
	for range 2 {
		if err := g.measureBareStart(ctx, out); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := g.start(ctx); err != nil {
		return err
	}
	out.StartMS = milliseconds(time.Since(began))
	g.kill()
	return g.measureVerify(ctx, &out.VerifyMS)
}

func (g *growthRun) measureVerify(ctx context.Context, ms *float64) error {
	began := time.Now()
	if output, err := exec.CommandContext(ctx, g.Program, "verify", "--data", g.data).CombinedOutput(); err != nil {
		return fmt.Errorf("verify: %w: %s", err, output)
	}
	*ms = milliseconds(time.Since(began))
	return nil
}

// measureBareStart measures how long the NATS server takes to start without a node. Afterwards it
// restores the store's index files, because the server's clean shutdown would otherwise let the
// next startup skip most of the crash recovery.
func (g *growthRun) measureBareStart(ctx context.Context, out *Growth) error {
	store := filepath.Join(g.data, "nats")
	before, err := readIndexFiles(store)
	if err != nil {
		return err
	}
	began := time.Now()
	server, err := natsserver.Start(ctx, natsserver.Options{StoreDir: store, MaxStore: 1 << 40, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	out.BareStartMS = milliseconds(time.Since(began))
	if err := server.Shutdown(ctx); err != nil {
		return err
	}
	after, err := readIndexFiles(store)
	for path := range after {
		if _, was := before[path]; !was {
			err = errors.Join(err, os.Remove(path))
		}
	}
	for path, body := range before {
		err = errors.Join(err, os.WriteFile(path, body, 0o600))
	}
	return err
}

// readIndexFiles reads all files of a store except the message blocks.
func readIndexFiles(store string) (map[string][]byte, error) {
	all := map[string][]byte{}
	return all, filepath.WalkDir(store, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || filepath.Ext(path) == ".blk" {
			return err
		}
		all[path], err = os.ReadFile(path) //nolint:gosec // below the scratch directory
		return err
	})
}

func milliseconds(d time.Duration) float64 { return roundToDigits(d.Seconds()*1000, 0) }

// dirSize returns the size of the files below dir. It counts hard links of one name once.
func dirSize(dir string) (sum int64, err error) {
	counted := map[string][]fs.FileInfo{}
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var info fs.FileInfo
			info, err = d.Info()
			if err == nil && !slices.ContainsFunc(counted[d.Name()], func(other fs.FileInfo) bool { return os.SameFile(info, other) }) {
				counted[d.Name()] = append(counted[d.Name()], info)
				sum += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // deleted concurrently
			return nil
		}
		return err
	})
	return sum, err
}
