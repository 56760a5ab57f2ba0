package offline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// fencedSubject replaces the subject of a stream during migration, so that no node can append to
// the stream after it has been copied.
const fencedSubject = wire.LogSubject + ".migrating"

// ErrMigrating is returned when [EnableArchive] was interrupted on an external server.
var ErrMigrating = errors.New("the command \"effectd archive enable\" has not finished")

// A streamMigration replaces the log's stream on an external server, where streams cannot be
// renamed. It goes through the steps below. If it crashes at any step, the next call to
// [EnableArchive] resumes the migration (invariant M13).
//
//	planned   the new stream's configuration is saved in the data directory
//	fenced    the old stream has stopped accepting entries
//	copied    a durable copy is in the data directory, and has been read back and audited
//	deleted   the old stream has been deleted
//	created   the new stream has been created
//	uploaded  the new stream contains all entries
//	recorded  the new stream contains the ledger-recovered event
//	anchored  the anchor has the new fingerprint; the plan and the copy are then deleted
type streamMigration struct {
	*recovery
	js             jetstream.JetStream
	step           site.StepHook
	plan, copyFile string
}

// migrateStream replaces the stream on an external server.
func (rec *recovery) migrateStream(ctx context.Context, mark anchor.Mark) error {
	n := rec.node
	if err := n.dial(ctx); err != nil {
		return err
	}
	plan := n.dir.Home.MigrationFile()
	m := &streamMigration{recovery: rec, js: n.connections.JS, step: n.dir.Options.Private.Step, plan: plan,
		copyFile: filepath.Join(n.dir.Home.Dir(), "archive-enable.jsonl.zst")}
	if err := m.run(ctx, mark); err != nil {
		if site.PathExists(plan) {
			return fmt.Errorf("%w: %w", ErrMigrating, err)
		}
		return err
	}
	return m.removeFiles()
}

func (m *streamMigration) run(ctx context.Context, mark anchor.Mark) error {
	stream, err := m.js.Stream(ctx, wire.LogStream)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound) && site.PathExists(m.copyFile):
	case err != nil:
		return fmt.Errorf("stream %s: %w", wire.LogStream, err)
	case stream.CachedInfo().Config.DenyPurge:
		if err := m.copyAndDeleteStream(ctx, stream.CachedInfo(), mark); err != nil {
			return err
		}
	default:
		log, err := m.attach(ctx)
		if err == nil {
			_, err = m.node.checkMigrated(ctx, log, mark)
		}
		if err == nil || !site.PathExists(m.copyFile) || !errors.Is(err, eventlog.ErrUntrusted) {
			return err
		}
	}
	return m.restore(ctx)
}

func (m *streamMigration) logConfig() eventlog.Config {
	d := m.node.dir
	return site.WithArchive(eventlog.Config{LedgerID: d.Home.LedgerID(), Replicas: d.Config.Replicas}, d.Config)
}

func (m *streamMigration) attach(ctx context.Context) (*eventlog.Stream, error) {
	return eventlog.Attach(ctx, m.js, m.logConfig())
}

// copyAndDeleteStream copies the old stream to the data directory, and then deletes it. If the copy
// fails, it leaves the ledger as it was.
func (m *streamMigration) copyAndDeleteStream(ctx context.Context, info *jetstream.StreamInfo, mark anchor.Mark) error {
	d, config := m.node.dir, info.Config
	self := leadership.Identity{LedgerID: d.Home.LedgerID(), Node: d.Name(), Incarnation: events.Incarnation(site.NewID()), Program: site.Program}
	if found, _ := leadership.HasLeader(ctx, leadership.NATS(m.node.connections.Ledger), self, leadership.Timers{}); found {
		return errors.New("one of this ledger's nodes is still running; stop all nodes first")
	}
	if err := MeasureStreamMigration(int64(info.State.Bytes)).check(d.Home.Dir()); err != nil {
		return err
	}
	if len(config.Subjects) == 1 && config.Subjects[0] == fencedSubject {
		if !site.PathExists(m.plan) {
			return fmt.Errorf("%w in another data directory; rerun the command in that directory", ErrMigrating)
		}
		config.Subjects = []string{wire.LogSubject}
		// Restore the stream's configuration, because the checks below expect the log's original
		// subject.
		if _, err := m.js.UpdateStream(ctx, config); err != nil {
			return err
		}
	}
	old, err := m.attach(ctx)
	if err == nil {
		_, err = m.node.checkMigrated(ctx, old, mark)
	}
	var last events.Stored
	if err == nil {
		last, err = eventlog.Seen(ctx, old, info.State.LastSeq)
	}
	if err == nil {
		err = m.node.checkNoOlderNodes(ctx, last.V)
	}
	if err != nil {
		return err
	}
	text, err := json.Marshal(eventlog.Purgeable(config, d.Home.LedgerID()))
	if err == nil {
		err = atomicfile.Write(m.plan, text, 0o600)
	}
	if err := m.step.CallAfter("planned", err); err != nil {
		return err
	}
	fenced := config
	fenced.Subjects = []string{fencedSubject}
	if err := m.step.CallAfter("fenced", site.DiscardResult(m.js.UpdateStream(ctx, fenced))); err != nil {
		return err
	}
	if err := m.exportLog(ctx, old); err != nil {
		if _, failed := m.js.UpdateStream(context.WithoutCancel(ctx), config); failed != nil {
			return errors.Join(err, failed)
		}
		return errors.Join(fmt.Errorf("cannot copy the log, so the ledger was left unchanged: %w", err), m.removeFiles())
	}
	if err := m.step.CallAfter("copied", nil); err != nil {
		return err
	}
	return m.step.CallAfter("deleted", m.js.DeleteStream(ctx, wire.LogStream))
}

// exportLog exports the whole log to a file in the data directory, and then audits that file.
func (m *streamMigration) exportLog(ctx context.Context, old *eventlog.Stream) error {
	last, err := old.Last(ctx)
	if err != nil {
		return err
	}
	// Write to a temporary file and keep any earlier copy until the new one is complete, because an
	// earlier attempt's request to delete the stream may still be in flight.
	fresh := filepath.Join(filepath.Dir(m.copyFile), "archive-enable.tmp.zst")
	defer os.Remove(fresh) //nolint:errcheck // the next attempt removes it
	if err := os.RemoveAll(fresh); err != nil {
		return err
	}
	w, err := archive.Append(fresh)
	if err != nil {
		return err
	}
	err = m.node.newLogEntrySource(old, last)(ctx, func(s events.Stored) error { return site.DiscardResult(w.Write(s.Body)) })
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	copied, err := m.auditExport(ctx, fresh)
	if err != nil {
		return err
	}
	if now, err := old.Last(ctx); err != nil || now != copied {
		return errors.Join(errors.New("the log may have grown while it was being copied; stop all nodes first"), err)
	}
	if err := os.Rename(fresh, m.copyFile); err != nil {
		return err
	}
	return atomicfile.Sync(m.node.dir.Home.Dir())
}

// auditExport verifies that the export file contains every entry that any node is known to have
// seen or published. It returns the sequence number of the file's last entry.
func (m *streamMigration) auditExport(ctx context.Context, file string) (last uint64, err error) {
	others, err := trust.ReadStreamMarks(ctx, m.js, m.node.dir.Home.LedgerID())
	if err != nil {
		return 0, err
	}
	m.marks = append(m.marks, others...)
	return m.checkCopy(ctx, newExportEntrySource(file))
}

// restore creates the new stream, fills it from the copy, and records the migration.
func (m *streamMigration) restore(ctx context.Context) error {
	var config jetstream.StreamConfig
	text, err := os.ReadFile(m.plan)
	if err == nil {
		err = json.Unmarshal(text, &config)
	}
	if err != nil {
		return err
	}
	last, err := m.auditExport(ctx, m.copyFile)
	if err != nil {
		return err
	}
	if _, err = m.js.CreateStream(ctx, config); errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		err = nil // upload verifies the contents of the existing stream
	}
	if err := m.step.CallAfter("created", err); err != nil {
		return err
	}
	entries := func(uint64) entrySource { return newExportEntrySource(m.copyFile) }
	if err := m.step.CallAfter("uploaded", m.upload(ctx, m.js, entries, last)); err != nil {
		return err
	}
	if m.log, err = m.attach(ctx); err != nil {
		return err
	}
	// Audit the new stream. This also builds the state that the writer needs.
	for err == nil && m.Last < last {
		err = m.checkNextBatch(ctx)
		m.node.dir.Options.Progress("check", m.Last, last)
	}
	if err == nil {
		err = m.validate(ctx)
	}
	if err != nil {
		return err
	}
	end, err := m.recordRecovery(ctx)
	if err := m.step.CallAfter("recorded", err); err != nil {
		return err
	}
	return m.step.CallAfter("anchored", m.node.resetAnchor(ctx, end))
}

// removeFiles removes the copy and then the plan. The node cannot start while the plan file exists.
func (m *streamMigration) removeFiles() error {
	if err := os.RemoveAll(m.copyFile); err != nil {
		return err
	}
	return os.RemoveAll(m.plan)
}

// newExportEntrySource returns a source that yields the entries in an export file.
func newExportEntrySource(file string) entrySource {
	return func(ctx context.Context, use func(events.Stored) error) error {
		r, err := archive.Open(file)
		if err != nil {
			return err
		}
		defer r.Close()
		for ctx.Err() == nil {
			s, err := r.Entry()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err == nil {
				err = use(s)
			}
			if err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}
