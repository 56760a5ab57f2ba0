package embedded

import (
	"cmp"
	"os"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
)

// forecastSpace adds a measurement of each store to its history, and extrapolates it.
func (n *Node) forecastSpace(elapsed time.Duration) monitor.Space {
	space, stores := monitor.Space{IsArchivable: n.store.isPurgeable}, n.measureStreams()
	if disk, isKnown := site.MeasureDisk(n.dir.Home.Dir()); isKnown {
		stores = append(stores, newDiskStore(disk, int64(n.dir.Config.DiskReserve)))
		if !space.IsArchivable {
			migration, command := n.measureArchiveSpace(disk)
			stores, space.ArchiveRoom, space.ArchiveCommand = append(stores, migration), migration.Room, command
		}
	}
	for _, s := range stores {
		n.ends.growth[s.Kind] = n.ends.growth[s.Kind].Add(elapsed, s.Used)
		if f, exists := n.ends.growth[s.Kind].Forecast(s); exists {
			space.Forecasts = append(space.Forecasts, f)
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

func (n *Node) measureStreams() (all []monitor.Store) {
	for _, l := range n.capacity.collectLimitUsage() {
		switch l.Name {
		case "log_bytes":
			all = append(all, newStore(monitor.LogSpace, l.Used, l.Bound, n.archiver.Turnover()))
		case "payload_bytes":
			all = append(all, newStore(monitor.PayloadSpace, l.Used, l.Bound, n.payloadTurnover()))
		}
	}
	return all
}

// payloadTurnover is shorter while the store fills for the first time, because that growth ends when
// the oldest payload is deleted.
func (n *Node) payloadTurnover() time.Duration {
	keep := time.Duration(n.dir.Config.PayloadKeep)
	turnover := keep + n.capacity.payloadScanInterval()
	if age := time.Since(n.capacity.aux.Load().oldestPayload); age < keep*9/10 {
		return turnover - age
	}
	return turnover
}

// measureArchiveSpace returns the room for `archive enable`, and the command line that has that room.
// The nodes have to be stopped for it, so its warning comes in the last fifth.
func (n *Node) measureArchiveSpace(data site.Disk) (s monitor.Store, command string) {
	command = "effectd archive enable"
	if n.connections.IsShared() {
		command += " --nats URL --nkey FILE"
	}
	need := n.estimateMigration()
	room := need.Room(data, data)
	if temp, isKnown := site.MeasureDisk(os.TempDir()); isKnown && need.Room(data, temp) >= room {
		room = need.Room(data, temp)
	} else {
		command = "TMPDIR=" + words.ShellWord(n.dir.Home.Dir()) + " " + command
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

func (n *Node) estimateMigration() offline.MigrationSpace {
	if n.connections.IsShared() {
		return offline.MeasureStreamMigration(cmp.Or(n.capacity.logSize.Load(), &logSize{}).used)
	}
	m, seq := &n.ends.migration, n.ledger.State().Seq()
	if seq != m.seq && time.Since(m.measured) >= time.Duration(m.need.Files)*pausePerFile {
		*m = migrationEstimate{offline.MeasureStoreMigration(n.dir.Home, n.dir.Config), seq, time.Now()}
	}
	return m.need
}
