package capacity

import (
	"cmp"
	"os"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
)

// A Forecaster extrapolates the growth of the stores. It is not safe for concurrent use.
type Forecaster struct {
	Meter       *Meter
	LogTurnover func() time.Duration      // how long an entry stays in the log's stream
	Growth      map[string]monitor.Growth // the history of each kind of store

	migration migrationEstimate
}

// Forecast adds a measurement of each store to its history, and extrapolates it.
func (f *Forecaster) Forecast(elapsed time.Duration) monitor.Space {
	space, stores := monitor.Space{IsArchivable: f.Meter.Store.IsPurgeable}, f.measureStreams()
	if disk, isKnown := site.MeasureDisk(f.Meter.Home.Dir()); isKnown {
		stores = append(stores, newDiskStore(disk, int64(f.Meter.Config.DiskReserve)))
		if !space.IsArchivable {
			migration, command := f.measureArchiveSpace(disk)
			stores, space.ArchiveRoom, space.ArchiveCommand = append(stores, migration), migration.Room, command
		}
	}
	for _, s := range stores {
		f.Growth[s.Kind] = f.Growth[s.Kind].Add(elapsed, s.Used)
		if forecast, exists := f.Growth[s.Kind].Forecast(s); exists {
			space.Forecasts = append(space.Forecasts, forecast)
		}
	}
	return space
}

func newStore(kind string, used, size int64, turnover time.Duration) monitor.Store {
	return monitor.Store{Kind: kind, Used: used, Room: size - used, LastPart: size / 10, Turnover: turnover}
}

// minDiskNotice lets a small disk warn before its last tenth, which a single compaction can use up.
const minDiskNotice = 128 << 20

func newDiskStore(disk site.Disk, reserve int64) monitor.Store {
	size := disk.Used + disk.Free - reserve
	s := newStore(monitor.DiskSpace, disk.Used, size, 0)
	s.LastPart = max(s.LastPart, min(size/4, minDiskNotice))
	return s
}

func (f *Forecaster) measureStreams() (all []monitor.Store) {
	for _, l := range f.Meter.limitUsage() {
		switch l.Name {
		case "log_bytes":
			all = append(all, newStore(monitor.LogSpace, l.Used, l.Bound, f.LogTurnover()))
		case "payload_bytes":
			all = append(all, newStore(monitor.PayloadSpace, l.Used, l.Bound, f.payloadTurnover()))
		}
	}
	return all
}

// payloadTurnover is shorter while the store fills for the first time, because that growth ends when
// the oldest payload is deleted.
func (f *Forecaster) payloadTurnover() time.Duration {
	keep := time.Duration(f.Meter.Config.PayloadKeep)
	turnover := keep + f.Meter.payloadScanInterval()
	if age := time.Since(f.Meter.aux.Load().oldestPayload); age < keep*9/10 {
		return turnover - age
	}
	return turnover
}

// measureArchiveSpace returns the room for `archive enable`, and the command line that has that room.
// The nodes have to be stopped for it, so its warning comes in the last fifth.
func (f *Forecaster) measureArchiveSpace(data site.Disk) (s monitor.Store, command string) {
	command = "effectd archive enable"
	if f.Meter.Server == nil {
		command += " --nats URL --nkey FILE"
	}
	need := f.estimateMigration()
	room := need.Room(data, data)
	if temp, isKnown := site.MeasureDisk(os.TempDir()); isKnown && need.Room(data, temp) >= room {
		room = need.Room(data, temp)
	} else {
		command = "TMPDIR=" + words.ShellWord(f.Meter.Home.Dir()) + " " + command
	}
	size := data.Free + need.Data // the store takes as much space as its copy
	return monitor.Store{Kind: monitor.ArchiveSpace, Used: -room, Room: room, LastPart: size / 5}, command
}

// A migrationEstimate is the latest result of measuring the embedded server's files.
type migrationEstimate struct {
	need     offline.MigrationSpace
	seq      uint64 // the end of the log at that time
	measured time.Time
}

// pausePerFile keeps the measuring to about a thousandth of a core, however large the store is.
const pausePerFile = 5 * time.Millisecond

func (f *Forecaster) estimateMigration() offline.MigrationSpace {
	if f.Meter.Server == nil {
		return offline.MeasureStreamMigration(cmp.Or(f.Meter.logSize.Load(), &logSize{}).used)
	}
	m, seq := &f.migration, f.Meter.Ledger.State().Seq()
	if seq != m.seq && time.Since(m.measured) >= time.Duration(m.need.Files)*pausePerFile {
		*m = migrationEstimate{offline.MeasureStoreMigration(f.Meter.Home, f.Meter.Config), seq, time.Now()}
	}
	return m.need
}
