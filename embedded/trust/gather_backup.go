package trust

import (
	"context"
	"errors"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// assessBackup finds out whether the backup can repair a log that is damaged or behind. An entry that
// cannot be looked up counts as present, because recover refuses a copy that is incomplete.
func (g *gathering) assessBackup(ctx context.Context) {
	if g.Dir == nil {
		return
	}
	e, remains := g.found, g.openRemains(ctx)
	needed := []marks.Mark{g.Anchor, ProjectionMark(g.Head), ReadDirectoryMark(g.Dir)}
	for _, c := range e.AllConflicts() {
		if c.IsMissing() {
			needed = append(needed, c.Mark)
		}
		e.HasDiverged = e.HasDiverged || c.Differs
	}
	if e.Backup.Seq == 0 {
		return
	}
	// A log that is shorter than the backup may have diverged from it too.
	if e.isBackupAhead() && !e.HasDiverged {
		e.HasDiverged = g.isMissingFromBackup(ctx, readEnd(ctx, g.Log))
	}
	reach := e.Backup.Seq
	if remains != nil && !g.IsShared { // recover salvages entries only from an embedded store
		reach = readIntactAfter(ctx, remains, reach)
	}
	e.IsBackupShort = slices.ContainsFunc(needed, func(m marks.Mark) bool {
		if m.Seq > e.Backup.Seq {
			return m.Seq > reach
		}
		return g.isMissingFromBackup(ctx, m)
	})
}

// openRemains returns what is left of the log, or nil.
func (g *gathering) openRemains(ctx context.Context) eventlog.Log {
	if g.JS == nil {
		g.found.IsStreamMissing = g.Log == nil
		return g.Log
	}
	_, err := g.JS.Stream(ctx, wire.LogStream)
	g.found.IsStreamMissing = errors.Is(err, jetstream.ErrStreamNotFound)
	if err != nil {
		return nil
	}
	log, err := eventlog.Salvage(ctx, g.JS, site.WithArchive(eventlog.Config{LedgerID: g.Ledger}, g.Dir.Config))
	if err != nil {
		return nil
	}
	return log
}

func (g *gathering) isMissingFromBackup(ctx context.Context, m marks.Mark) bool {
	if m.Seq == 0 || m.SHA256 == marks.AnyEntry || m.SHA256 == g.found.Backup.SHA256 {
		return false
	}
	sha, err := ReadBackupDigest(ctx, g.found.Backup.Location, m.Seq)
	return err == nil && sha != m.SHA256
}

// readEnd returns a log's last entry as a mark, which is empty if it cannot be read.
func readEnd(ctx context.Context, log eventlog.Log) marks.Mark {
	last, err := log.Last(ctx)
	if err != nil || last == 0 {
		return marks.Mark{}
	}
	end, _ := eventlog.Seen(ctx, log, last)
	return marks.Mark{Seq: end.Seq, SHA256: end.SHA256}
}

// readIntactAfter returns the last of the intact entries that directly follow entry seq.
func readIntactAfter(ctx context.Context, log eventlog.Log, seq uint64) uint64 {
	for {
		entries, err := log.Read(ctx, seq+1, 0)
		seq += uint64(len(entries))
		if err != nil || len(entries) == 0 {
			return seq
		}
	}
}
