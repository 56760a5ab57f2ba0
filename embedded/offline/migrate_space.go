package offline

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/wire"
)

// A MigrationSpace is the free space that [EnableArchive] needs, in bytes.
type MigrationSpace struct {
	Data, Temp int64 // in the data directory, and in the temporary directory
	Files      int   // how many files were measured
}

const (
	// migrationMargin covers the files whose size does not depend on the log.
	migrationMargin = 4 << 20
	// These are the factors by which the log is larger than its compressed forms.
	exportFactor, s2Factor = 4, 5
)

// auditBytes estimates the peak size of the records that the audit of a log keeps on disk. With small
// payloads, it is a little more than half of the log.
func auditBytes(logBytes int64) int64 { return logBytes / 4 * 3 }

// MeasureStoreMigration estimates the space for an embedded store. The data directory gets a copy of the
// store. The temporary directory gets one without the feed, and the records of the audit.
func MeasureStoreMigration(h *home.Home, cfg home.Config) MigrationSpace {
	store := measureStore(h.NATSDir())
	if cfg.Compression == home.CompressionS2 {
		store.log *= s2Factor
	}
	return MigrationSpace{Data: store.total + migrationMargin, Temp: store.total - store.feed + auditBytes(store.log) + migrationMargin, Files: store.files}
}

// MeasureStreamMigration estimates the space for a log on an external server. The data directory gets
// a compressed export, and the temporary directory the records of the audit.
func MeasureStreamMigration(logBytes int64) MigrationSpace {
	return MigrationSpace{Data: logBytes/exportFactor + migrationMargin, Temp: auditBytes(logBytes) + migrationMargin}
}

type storeSize struct {
	total, log, feed int64
	files            int
}

// measureStore skips what it cannot read, because a running server renames and removes files.
func measureStore(dir string) (s storeSize) {
	const block = 4 << 10
	_ = fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, _ error) error {
		if d == nil {
			return nil
		}
		if info, err := d.Info(); err == nil {
			size, names := (info.Size()+block-1)/block*block, strings.Split(path, "/")
			s.total, s.files = s.total+size, s.files+1
			if slices.Contains(names, wire.LogStream) {
				s.log += size
			}
			if slices.Contains(names, wire.FeedStream) {
				s.feed += size
			}
		}
		return nil
	})
	return s
}

// Room returns the space that the migration would leave free on the fuller disk. It is negative if the
// migration does not fit.
func (m MigrationSpace) Room(data, temp site.Disk) int64 {
	if data.Device == temp.Device {
		return data.Free - m.Data - m.Temp
	}
	return min(data.Free-m.Data, temp.Free-m.Temp)
}

// check returns an error if the migration does not fit.
func (m MigrationSpace) check(dataDir string) error {
	// This also removes the copies that an interrupted command has left behind.
	scratch, err := home.NewScratch()
	if err == nil {
		err = scratch.Remove()
	}
	if err != nil {
		return err
	}
	data, isDataKnown := site.MeasureDisk(dataDir)
	temp, isTempKnown := site.MeasureDisk(os.TempDir())
	if !isDataKnown || !isTempKnown {
		return nil
	}
	return m.explainShortage(dataDir, data, os.TempDir(), temp)
}

func (m MigrationSpace) explainShortage(dataDir string, data site.Disk, tempDir string, temp site.Disk) error {
	if m.Room(data, temp) >= 0 {
		return nil
	}
	mib := func(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }
	free := fmt.Sprintf("they have %d MiB and %d MiB free", data.Free>>20, temp.Free>>20)
	if data.Device == temp.Device {
		free = fmt.Sprintf("their disk has %d MiB free", data.Free>>20)
	}
	next := fmt.Sprintf("set TMPDIR to a directory on another disk with %d MiB free", mib(m.Temp))
	switch {
	case data.Free < m.Data && data.Device == temp.Device:
		next = fmt.Sprintf("free up %d MiB, or enlarge the disk", mib(-m.Room(data, temp)))
	case data.Free < m.Data:
		next = fmt.Sprintf("free up %d MiB for the data directory, or enlarge its disk", mib(m.Data-data.Free))
	case m.Room(data, data) >= 0:
		next = "set TMPDIR to the data directory"
	}
	return fmt.Errorf("not enough disk space to enable archiving, so nothing was changed: the migration needs about %d MiB in %s and %d MiB in %s, "+
		"but %s; %s, and run the command again", mib(m.Data), dataDir, mib(m.Temp), tempDir, free, next)
}

// checkStoreMigrationFits checks the space, unless the store needs no migration. It does not start a
// server, because that needs a copy of the store.
func (n *offlineNode) checkStoreMigrationFits(dirs *storeDirs) error {
	if !deniesPurge(dirs.current) {
		return nil
	}
	need := MeasureStoreMigration(n.dir.Home, n.dir.Config)
	if site.PathExists(filepath.Join(dirs.next, recoveryMarker)) { // an unfinished copy is replaced
		need.Data = max(0, need.Data-measureStore(dirs.next).total)
	}
	return need.check(n.dir.Home.Dir())
}

// deniesPurge reports whether a store's log is known not to support archiving.
func deniesPurge(store string) bool {
	files := os.DirFS(store)
	// Glob cannot fail, because the pattern is valid.
	names, _ := fs.Glob(files, "jetstream/*/streams/"+wire.LogStream+"/meta.inf")
	return slices.ContainsFunc(names, func(name string) bool {
		var config struct {
			DenyPurge bool `json:"deny_purge"`
		}
		text, err := fs.ReadFile(files, name)
		return err == nil && json.Unmarshal(text, &config) == nil && config.DenyPurge
	})
}
