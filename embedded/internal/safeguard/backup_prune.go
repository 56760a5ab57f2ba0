package safeguard

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// prunedFile is an empty file in a backup directory. It was last modified at the last pruning.
const prunedFile = ".pruned"

// A cut is a range of bytes that leaves the file of payloads.
type cut struct {
	begin, end int64
	// The payloads of the stream with these sequence numbers take the place of damaged lines.
	first, last uint64
}

// A rewritePlan lists the changes that a file of payloads needs.
type rewritePlan struct {
	cuts    []cut
	damaged int // lines
	pruned  int // payloads
}

// checkPayloadFile repairs the first `end` bytes of the file of payloads, and prunes them if that is
// due. All other lines keep their bytes and their order, because every version resumes from the last.
// `update` must bring the backup's log up to date.
func (b *Backup) checkPayloadFile(ctx context.Context, seen payloadFile, update func(context.Context) error) error {
	path := filepath.Join(b.dir, backupstore.PayloadsFile)
	fresh := path + ".new"
	if err := os.RemoveAll(fresh); err != nil {
		return err
	}
	old, err := os.Open(path)
	if err != nil {
		return err
	}
	defer old.Close() // its space is freed only then, without the lock
	plan, err := b.planRewrite(ctx, io.NewSectionReader(old, 0, seen.end), b.isPruningDue())
	if err != nil || len(plan.cuts) == 0 {
		return err
	}
	out, err := os.OpenFile(fresh, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { _, _ = out.Close(), os.Remove(fresh) }() // a finished file has been synced and renamed
	if err := b.applyCuts(ctx, out, old, plan.cuts, seen.end); err != nil {
		return err
	}
	// The plan rests on entries that the backup may not have yet.
	if err := update(ctx); err != nil {
		return err
	}
	if plan.damaged > 0 { // the stream may no longer have the payloads of the damaged lines
		kept := fmt.Sprintf("%s.damaged-%d", path, time.Now().UnixNano())
		b.logger.Warn("rewriting a damaged backup file", "file", path, "copy", kept, "lines", plan.damaged)
		if err := atomicfile.Replace(kept, 0o600, func(f *os.File) error { return copyRange(ctx, f, old, 0, seen.end) }); err != nil {
			return err
		}
	}
	return b.replacePayloadFile(ctx, out, old, seen, plan)
}

// isPruningDue also accepts a date that is far ahead, which a wrong clock has left.
func (b *Backup) isPruningDue() bool {
	info, err := os.Stat(filepath.Join(b.dir, prunedFile))
	return err != nil || time.Since(info.ModTime()).Abs() >= recheckInterval
}

// pruneBatch is the number of payloads that are judged at a time.
const pruneBatch = 10_000

func (b *Backup) planRewrite(ctx context.Context, file io.Reader, mayPrune bool) (plan rewritePlan, _ error) {
	s, err := b.payloads.PayloadState(ctx)
	if s == nil {
		return plan, err
	}
	var batch []archive.Message
	var places []cut
	var previous archive.Message // the last intact line
	var damage *cut              // the damaged lines since then
	var offset int64
	for in := bufio.NewReaderSize(file, 1<<16); ctx.Err() == nil; {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return plan, err
		}
		place := cut{begin: offset, end: offset + int64(len(line))}
		offset = place.end
		var m archive.Message
		if json.Unmarshal(line, &m) != nil {
			damage = cmp.Or(damage, &place)
			damage.end = place.end
			plan.damaged++
			continue
		}
		if damage != nil {
			damage.first, damage.last = rangeBetween(previous, m, s)
			plan.cuts, damage = append(plan.cuts, *damage), nil
		}
		previous = archive.Message{Seq: m.Seq, Time: m.Time, Subject: m.Subject}
		if !mayPrune {
			continue
		}
		if backupstore.IsErased(m) {
			plan.cuts, plan.pruned = append(plan.cuts, place), plan.pruned+1
			continue
		}
		batch, places = append(batch, previous), append(places, place)
		if len(batch) == pruneBatch {
			if err := b.planPruning(ctx, &plan, batch, places); err != nil {
				return plan, err
			}
			batch, places = batch[:0], places[:0]
		}
	}
	if damage != nil { // the update has resumed before these lines
		plan.cuts = append(plan.cuts, *damage)
	}
	err = cmp.Or(ctx.Err(), b.planPruning(ctx, &plan, batch, places))
	slices.SortFunc(plan.cuts, func(x, y cut) int { return cmp.Compare(x.begin, y.begin) })
	return plan, err
}

// rangeBetween returns the sequence numbers of the stream's payloads that belong between two lines.
func rangeBetween(before, after archive.Message, s *backupstore.StreamState) (first, last uint64) {
	switch {
	case after.Time < s.Since: // the whole stream follows later
		return 0, 0
	case before.Time < s.Since || before.Seq >= after.Seq:
		return 1, max(after.Seq, 1) - 1
	}
	return before.Seq + 1, after.Seq - 1
}

// planPruning adds the payloads that the stream lacks, and that are not needed at the last entry.
func (b *Backup) planPruning(ctx context.Context, plan *rewritePlan, batch []archive.Message, places []cut) error {
	if len(batch) == 0 {
		return nil
	}
	state := b.state()
	needs, err := b.judge.needs(ctx, state, state.Head().Time, state.Seq(), batch)
	if err != nil {
		return err
	}
	for i, m := range batch {
		if needs[m.Subject] != backupstore.Unneeded {
			continue
		}
		current, err := b.payloads.FindPayload(ctx, m.Subject)
		if err != nil {
			return err
		}
		if current != nil {
			continue
		}
		plan.pruned++
		if n := len(plan.cuts); n > 0 && plan.cuts[n-1].end == places[i].begin {
			plan.cuts[n-1].end = places[i].end
		} else {
			plan.cuts = append(plan.cuts, places[i])
		}
	}
	return nil
}

// applyCuts writes the first `end` bytes of a file, with the given changes.
func (b *Backup) applyCuts(ctx context.Context, out, old *os.File, cuts []cut, end int64) error {
	var offset int64
	for _, c := range cuts {
		if err := copyRange(ctx, out, old, offset, c.begin); err != nil {
			return err
		}
		if err := backupstore.EachPayload(ctx, b.payloads, max(c.first, 1), c.last, func(m archive.Message) error {
			line, err := json.Marshal(m)
			if err == nil {
				_, err = out.Write(append(line, '\n'))
			}
			return err
		}); err != nil {
			return err
		}
		offset = c.end
	}
	return cmp.Or(copyRange(ctx, out, old, offset, end), out.Sync())
}

// syncBytes limits the unsynced data of a rewrite, for which an update's sync or a stop could wait.
const syncBytes = 8 << 20

// copyRange appends a range of one file to another.
func copyRange(ctx context.Context, to, from *os.File, begin, end int64) error {
	for begin < end && ctx.Err() == nil {
		size, err := to.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		n := min(end-begin, syncBytes-size%syncBytes)
		if _, err := io.CopyN(to, io.NewSectionReader(from, begin, n), n); err != nil {
			return err
		}
		begin += n
		if (size+n)%syncBytes != 0 {
			continue
		}
		if err := to.Sync(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// replacePayloadFile adds the payloads that have been appended since the file was seen, and puts the
// new file in its place.
func (b *Backup) replacePayloadFile(ctx context.Context, out, old *os.File, seen payloadFile, plan rewritePlan) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	path, file := old.Name(), &b.payloadFile
	if file.changes != seen.changes || !file.isUnchanged(path) {
		return fmt.Errorf("%s was changed while it was checked", path)
	}
	if err := cmp.Or(copyRange(ctx, out, old, seen.end, file.end), out.Sync()); err != nil {
		return err
	}
	end, err := out.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	if plan.pruned > 0 {
		if err := atomicfile.Write(filepath.Join(b.dir, prunedFile), nil, 0o600); err != nil {
			return err
		}
	}
	if err := os.Rename(out.Name(), path); err != nil {
		return err
	}
	file.end, file.stamp = end, newFileStamp(path)
	if plan.pruned > 0 {
		b.logger.Info("removed protected payloads that are no longer needed from the backup", "file", path, "count", plan.pruned)
	}
	return atomicfile.Sync(b.dir)
}
