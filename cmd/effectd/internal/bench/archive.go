package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// ArchiveGrowth is the result of [GrowArchived]. It compares two growing ledgers, only one of which
// archives its log.
type ArchiveGrowth struct {
	InFlight int     `json:"in_flight"`
	Tenths   []Tenth `json:"tenths"` // measurements of the ledger that archives its log
	// EffectsPerS is the throughput, including the time to archive every entry. Ratio is
	// EffectsPerS divided by UnarchivedPerS.
	EffectsPerS    float64 `json:"effects_per_s"`
	UnarchivedPerS float64 `json:"unarchived_per_s"`
	Ratio          float64 `json:"ratio"`
	// MaxStreamBytes is the peak size of the log's stream on disk.
	MaxStreamBytes        int64   `json:"max_stream_bytes"`
	ArchiveBytesPerEffect float64 `json:"archive_bytes_per_effect"`
	// OtherBytesPerEffect is the combined size of the projection and the Merkle tree, divided by
	// the number of effects. Archiving does not stop either of them from growing.
	OtherBytesPerEffect float64 `json:"other_bytes_per_effect"`
	PeakResidentBytes   int64   `json:"peak_resident_bytes"`
	// FirstStartMS and StartMS are the median times that the node takes to start after it has been
	// killed. FirstStartMS is measured toward the end of the first tenth of the effects, and
	// StartMS toward the end of the last tenth.
	FirstStartMS float64 `json:"first_start_ms"`
	StartMS      float64 `json:"start_ms"`
	VerifyMS     float64 `json:"verify_ms"`
}

const (
	// boundedFeedSetting caps the size of the feed. The NATS server rereads the feed as well as the
	// log after it has been killed, so a large feed would slow down startup.
	boundedFeedSetting = "feed_bytes: 64MiB\n"
	archiveSetting     = "archive: {dir: archive, keep: 1s}\n"
)

// GrowArchived grows two ledgers to o.Effects effects each, and archives the log of only one of
// them. The ledgers take turns, each adding a tenth of the effects at a time, and they alternate in
// which goes first.
//
// At 100,000 effects, the last ratio of the rates was 0.85. The stream stayed below 26 MiB, the archive had 491
// bytes for each effect, and a start after a kill took no longer than at 10,000.
func GrowArchived(ctx context.Context, o GrowthOptions) (_ ArchiveGrowth, err error) {
	o.InFlight = cmp.Or(o.InFlight, defaultGrowthInFlight)
	a := &archiveRun{out: ArchiveGrowth{InFlight: o.InFlight}}
	err = o.withScratchDir(func(dir string) error {
		a.with = o.newRun(&ledgerPipeline{data: filepath.Join(dir, "with"), settings: boundedFeedSetting + archiveSetting, archives: true})
		a.without = o.newRun(&ledgerPipeline{data: filepath.Join(dir, "without"), settings: boundedFeedSetting})
		return errors.Join(a.run(ctx), a.with.close(ctx), a.without.close(ctx))
	})
	return a.out, err
}

type archiveRun struct {
	with, without        *growthRun
	archived, unarchived sample
	out                  ArchiveGrowth
}

func (a *archiveRun) run(ctx context.Context) error {
	g, out := a.with, &a.out
	if err := errors.Join(g.open(ctx), a.without.open(ctx)); err != nil {
		return err
	}
	first, second := a.growArchived, a.growUnarchived
	for n := range tenths {
		g.Progress(fmt.Sprintf("%d effects", g.Effects/tenths*(n+1)), n, tenths+1)
		if err := first(ctx, n); err != nil {
			return err
		}
		if err := second(ctx, n); err != nil {
			return err
		}
		first, second = second, first
	}
	g.Progress("verify", tenths, tenths+1)
	g.kill()
	out.EffectsPerS, out.UnarchivedPerS = rate(a.archived.within, a.archived.elapsed), rate(a.unarchived.within, a.unarchived.elapsed)
	out.Ratio = roundedRatio(out.EffectsPerS, out.UnarchivedPerS, 3)
	var sizes [3]int64
	for i, name := range []string{"archive", "projection", "tree"} {
		var err error
		if sizes[i], err = dirSize(filepath.Join(g.data, name)); err != nil {
			return err
		}
	}
	out.ArchiveBytesPerEffect = roundedRatio(float64(sizes[0]), float64(g.settled), 1)
	out.OtherBytesPerEffect = roundedRatio(float64(sizes[1]+sizes[2]), float64(g.settled), 1)
	return g.measureVerify(ctx, &out.VerifyMS)
}

func (a *archiveRun) growUnarchived(ctx context.Context, n int) error {
	s, err := a.without.settleEffects(ctx, fmt.Sprint("tenth-", n), a.without.Effects/tenths)
	s.latencies = nil
	a.unarchived.add(s)
	return err
}

// restarts is the number of kills from which a startup time is computed. A single measurement is
// not enough, because it depends on how much of the projection had been flushed before the kill.
const restarts = 5

// growArchived settles the nth tenth of the effects and archives their entries. Toward the end of
// the first and the last tenth, it also measures how long the node takes to start after a kill.
func (a *archiveRun) growArchived(ctx context.Context, n int) error {
	g := a.with
	effects, betweenKills := g.Effects/tenths, 0
	if n == 0 || n == tenths-1 {
		betweenKills = effects / (4 * restarts)
	}
	defer a.watchStream(ctx)()
	s, err := g.settleEffects(ctx, fmt.Sprint("tenth-", n), effects-restarts*betweenKills)
	if err != nil {
		return err
	}
	t := Tenth{SettledMS: computeQuantiles(s.latencies)}
	if t.ResidentBytes, err = g.process.Resident(); err != nil {
		return err
	}
	if n == 0 || n == tenths-1 {
		if err := a.measureRestarts(ctx, n, betweenKills, &s); err != nil {
			return err
		}
	}
	t.Effects = g.settled
	began := time.Now()
	if err := a.archiveAll(ctx); err != nil {
		return err
	}
	s.elapsed, s.latencies = s.elapsed+time.Since(began), nil
	a.archived.add(s)
	t.EffectsPerS = rate(s.within, s.elapsed)
	t.DiskBytes, err = dirSize(g.data)
	a.out.Tenths = append(a.out.Tenths, t)
	return err
}

// watchStream tracks the peak size of the log's stream until stop is called.
func (a *archiveRun) watchStream(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	measure := func() {
		size, _ := dirSize(filepath.Join(a.with.data, "nats", "jetstream", natsserver.LedgerAccount, "streams", wire.LogStream))
		a.out.MaxStreamBytes = max(a.out.MaxStreamBytes, size)
	}
	var watching sync.WaitGroup
	watching.Go(func() {
		for wait.For(ctx, 100*time.Millisecond) {
			measure()
		}
	})
	return func() { cancel(); watching.Wait(); measure() }
}

// measureRestarts kills the node several times, and records the median time that it takes to start
// again. Before each kill it settles more effects, which it adds to `settled`, so that the stream
// contains entries that have not been archived yet.
func (a *archiveRun) measureRestarts(ctx context.Context, n, effects int, settled *sample) error {
	var times []time.Duration
	for i := range restarts {
		s, err := a.with.settleEffects(ctx, fmt.Sprintf("tenth-%d-%d", n, i), effects)
		if err != nil {
			return err
		}
		settled.add(s)
		peak, err := a.with.process.Peak()
		if err != nil {
			return err
		}
		a.out.PeakResidentBytes = max(a.out.PeakResidentBytes, peak)
		a.with.kill()
		began := time.Now()
		if err := a.with.start(ctx); err != nil {
			return err
		}
		times = append(times, time.Since(began))
		if err := a.with.connect(); err != nil {
			return err
		}
	}
	slices.Sort(times)
	a.out.StartMS = milliseconds(times[restarts/2])
	a.out.FirstStartMS = cmp.Or(a.out.FirstStartMS, a.out.StartMS)
	return nil
}

// archiveAll archives the remaining entries, so that background archiving does not slow down the
// other ledger's measurement.
func (a *archiveRun) archiveAll(ctx context.Context) (err error) {
	for s := (wire.Archive{More: true}); s.More && err == nil; {
		s, err = a.with.operator.ArchiveRun(ctx, wire.ArchiveRunRequest{KeepMS: new(int64)})
	}
	return err
}
