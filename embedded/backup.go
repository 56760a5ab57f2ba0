package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// The files of a backup.
const (
	backupLog      = "log.jsonl"
	backupPayloads = "payloads.jsonl"
	backupRequests = "requests.jsonl"
)

// backupScrubInterval is how often the files of a backup are checked even if they seem unmodified.
const backupScrubInterval = 24 * time.Hour

// backup keeps, in another directory, all of a ledger that cannot be made again from its keys and its
// owner's files: the log, the sealed payloads, and the requests that wait.
//
// They are written in an order that loses nothing: what has left the queue meanwhile is in the log, and
// the payloads are there that the log refers to.
//
// The directory may be unmounted, replaced or edited at any time, so a file that is not as this node
// left it is checked before it is continued.
type backup struct {
	dir      string
	interval time.Duration
	logger   *slog.Logger
	log      logReader
	js       jetstream.JetStream

	scrubbed time.Time // when the stamps were last discarded

	// The positions below are valid only while the stamp of their file matches.
	logStamp, payloadStamp, requestStamp fileStamp

	requests, waiting uint64 // the queue's last sequence and length when it was written
	payloadEnd        int64  // the offset of the next payload
	payloadSeq        uint64 // the sequence of the last payload

	fault atomic.Pointer[backupFault] // nil while it is up to date
}

// backupFault is why a backup cannot be written, and since when.
type backupFault struct {
	err   error
	since time.Time
}

// run writes a backup now and again until ctx ends, and once more then.
func (b *backup) run(ctx context.Context) {
	write := func(ctx context.Context) {
		err, before := b.write(ctx), b.fault.Load()
		switch {
		case err == nil:
			b.fault.Store(nil)
		case ctx.Err() != nil: // it is stopped
		case before == nil:
			b.logger.Error("the backup is not up to date", "directory", b.dir, "error", err)
			b.fault.Store(&backupFault{err, time.Now()})
		default:
			b.fault.Store(&backupFault{err, before.since})
		}
	}
	for wait.For(ctx, b.interval) {
		write(ctx)
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastHeadWithin)
	defer cancel()
	write(last)
}

func (b *backup) write(ctx context.Context) error {
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return err
	}
	if time.Since(b.scrubbed) >= backupScrubInterval {
		b.logStamp, b.payloadStamp, b.requestStamp, b.scrubbed = fileStamp{}, fileStamp{}, fileStamp{}, time.Now()
	}
	log := filepath.Join(b.dir, backupLog)
	if !b.logStamp.matches(log) { // first, because the directory may be another ledger's
		if err := b.checkLogFile(ctx, log); err != nil {
			return err
		}
	}
	if err := b.keepRequests(ctx); err != nil {
		return err
	}
	if err := b.appendLog(ctx, log); err != nil {
		return err
	}
	b.logStamp = stampOf(log)
	return b.keepPayloads(ctx)
}

// appendLog appends the entries that an export lacks.
func (b *backup) appendLog(ctx context.Context, path string) error {
	file, err := archive.Append(path)
	if err != nil {
		return err
	}
	before, next := file.Last(), file.Next()
	for err == nil {
		var entries []events.Stored
		if entries, err = b.log.Read(ctx, next, 0); len(entries) == 0 {
			break
		}
		for _, s := range entries {
			if before.Seq > 0 && s.Seq == before.Seq+1 && s.Prev != before.SHA256 {
				return errors.Join(b.foreignError(), file.Close())
			}
			if _, err = file.Write(s.Body); err != nil {
				break
			}
			before, next = s, s.Seq+1
		}
	}
	return errors.Join(err, file.Close())
}

// keepPayloads appends the payloads that came since. They are sealed; one that is shredded later stays
// in the backup.
func (b *backup) keepPayloads(ctx context.Context) error {
	file := filepath.Join(b.dir, backupPayloads)
	if !b.payloadStamp.matches(file) || b.payloadStamp.info.Size() != b.payloadEnd {
		b.payloadStamp = fileStamp{}
		stream, err := b.js.Stream(ctx, wire.PayloadStream)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil
		}
		if err == nil {
			err = b.checkPayloadFile(file, stream.CachedInfo().State)
		}
		if err != nil {
			return err
		}
		b.payloadStamp = stampOf(file)
	}
	for newest := events.InstantOf(time.Now()); ; {
		fresh, err := b.messages(ctx, wire.PayloadStream, b.payloadSeq+1)
		if err != nil || len(fresh) == 0 {
			return err
		}
		if b.payloadEnd, err = archive.AppendMessages(file, b.payloadEnd, fresh); err != nil {
			return err
		}
		last := fresh[len(fresh)-1]
		if b.payloadSeq, b.payloadStamp = last.Seq, stampOf(file); last.Time >= newest {
			return nil // the log in the backup refers to no later payload
		}
	}
}

// keepRequests writes the requests that wait, if they are others than before.
func (b *backup) keepRequests(ctx context.Context) error {
	stream, err := b.js.Stream(ctx, wire.RequestStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	now, file := stream.CachedInfo().State, filepath.Join(b.dir, backupRequests)
	if now.LastSeq == b.requests && now.Msgs == b.waiting && b.requestStamp.matches(file) {
		return nil
	}
	waiting, err := b.messages(ctx, wire.RequestStream, 1)
	if err == nil {
		err = archive.ReplaceMessages(file, waiting)
	}
	if err == nil {
		b.requests, b.waiting, b.requestStamp = now.LastSeq, now.Msgs, stampOf(file)
	}
	return err
}

// mostKept bounds the bytes of the messages that are read before they are written.
const mostKept = 16 << 20

// messages are those of a stream from a sequence on, a bounded part of them.
func (b *backup) messages(ctx context.Context, name string, from uint64) (all []archive.Message, err error) {
	stream, err := b.js.Stream(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil // a ledger of a time without it
	}
	for size := 0; err == nil && (size < mostKept || name == wire.RequestStream); {
		var m *jetstream.RawStreamMsg
		if m, err = stream.GetMsg(ctx, from, jetstream.WithGetMsgSubject(">")); err == nil {
			all = append(all, archive.Message{Seq: m.Sequence, Time: events.InstantOf(m.Time), Subject: m.Subject, Header: m.Header, Data: m.Data})
			from, size = m.Sequence+1, size+len(m.Data)
		}
	}
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		err = nil
	}
	return all, err
}

// restoreBeside gives a ledger what a backup has of the streams that were gone: payloads at once, and
// requests to the next node that leads.
func (f *refill) restoreBeside(ctx context.Context, js jetstream.JetStream) error {
	for stream, restore := range map[string]func() (int, error){
		wire.PayloadStream: func() (int, error) { return f.restorePayloads(ctx, js) },
		wire.RequestStream: f.restoreRequests,
	} {
		if f.beside == "" || !slices.Contains(f.fresh, stream) {
			continue
		}
		n, err := restore()
		if err != nil {
			return fmt.Errorf("recover %s: %w", stream, err)
		}
		if n > 0 { // it is not empty
			f.fresh = slices.DeleteFunc(f.fresh, func(s string) bool { return s == stream })
		}
	}
	return nil
}

func (f *refill) restorePayloads(ctx context.Context, js jetstream.JetStream) (n int, err error) {
	_, err = archive.ReadMessages(filepath.Join(f.beside, backupPayloads), func(m archive.Message) error {
		_, err := js.PublishMsg(ctx, &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data})
		var refused *jetstream.APIError
		if errors.As(err, &refused) && refused.ErrorCode == alreadyThere {
			return nil // it was sealed again after it had been shredded
		}
		n++
		return err
	})
	return n, err
}

func (f *refill) restoreRequests() (int, error) {
	var waiting []archive.Message
	_, err := archive.ReadMessages(filepath.Join(f.beside, backupRequests), func(m archive.Message) error { waiting = append(waiting, m); return nil })
	if err != nil || len(waiting) == 0 {
		return 0, err
	}
	return len(waiting), archive.ReplaceMessages(restoredRequests(f.n.dir.home.Dir()), waiting)
}

// alreadyThere is the code of a server whose stream has a message of the subject.
const alreadyThere = 10077

// restoredRequests is where the requests of a backup wait for a node that leads.
func restoredRequests(dir string) string { return filepath.Join(dir, "requests.restored") }

// takeRestored decides the requests of a backup, before those that wait in the queue now. Each is as old
// as it was: the ledger may have taken it since, and then its service has to recognize it.
func (n *queue) takeRestored(ctx context.Context) {
	file := restoredRequests(n.dir)
	if _, err := archive.ReadMessages(file, func(m archive.Message) error {
		return n.intake.Restore(ctx, m.Subject, m.Header, m.Data, m.Time, m.Seq)
	}); err != nil {
		if ctx.Err() == nil {
			n.logger.Error("requests of the backup are not decided", "file", file, "error", err)
		}
		return
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		n.logger.Error("requests of the backup are decided again at the next start, which changes nothing", "file", file, "error", err)
	}
}
