package safeguard

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// This file erases shredded payloads from a directory. It overwrites their ciphertext where it is, which
// writes no more than the payload's size. Each line stays valid at every moment, for a reader and after a
// crash, and the next pruning removes it.

// smallFileBytes is the size up to which a file of payloads is pruned after each shred.
const smallFileBytes = 1 << 20

func (b *Backup) shredNotes() string { return filepath.Join(b.dir, backupstore.ShredNotes) }

func (b *Backup) hasShredNotes() bool {
	notes, _ := os.ReadDir(b.shredNotes())
	return len(notes) > 0
}

// noteShreds must be called before an entry is written.
func (b *Backup) noteShreds(ctx context.Context, entry events.Stored) (err error) {
	if !mayRecordShred(entry.Body) {
		return nil
	}
	state := b.state()
	if state.Seq() < entry.Seq {
		if state, err = b.judge.awaitState(ctx, entry.Seq); err != nil {
			return err
		}
	}
	for _, subject := range shreddedSubjects(func() *aggregate.State { return state }, entry.Body) {
		note := filepath.Join(b.shredNotes(), backupstore.ShredNote(entry.Seq, subject))
		if err := cmp.Or(atomicfile.MkdirAll(b.shredNotes(), 0o700), os.WriteFile(note, nil, 0o600), atomicfile.Sync(b.shredNotes())); err != nil {
			return err
		}
	}
	return nil
}

// isShredded reports whether a copy of a payload whose subject has been shredded may be erased. A later
// attempt may have sealed the payload again.
func (b *Backup) isShredded(ctx context.Context, m archive.Message, last uint64) (bool, error) {
	current, err := b.payloads.FindPayload(ctx, m.Subject)
	if current != nil || err != nil {
		return current != nil && current.Time > m.Time && !bytes.Equal(current.Data, m.Data), err
	}
	state, err := b.judge.awaitState(ctx, last)
	if err != nil {
		return false, err
	}
	m.Time = 0 // it is no recent orphan, even if its effect has been collected
	needs, err := b.judge.needs(ctx, state, state.Head().Time, last, []archive.Message{m})
	return err == nil && needs[m.Subject] == backupstore.Unneeded, err
}

func (b *Backup) listOlderGenerations() ([]string, error) {
	return listByPrefix(b.dir, backupstore.OlderPrefix, true)
}

func listByPrefix(dir, prefix string, isDir bool) (paths []string, _ error) {
	all, err := os.ReadDir(dir)
	for _, f := range all {
		if strings.HasPrefix(f.Name(), prefix) && f.IsDir() == isDir {
			paths = append(paths, filepath.Join(dir, f.Name()))
		}
	}
	return paths, err
}

// eraseShredded carries out the notes of the entries that the backup has, in every generation and in the
// copies of damaged files.
func (b *Backup) eraseShredded(ctx context.Context) error {
	notes, err := listByPrefix(b.shredNotes(), "", false)
	if len(notes) == 0 {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	last, err := b.readLogEnd(ctx, filepath.Join(b.dir, backupstore.LogFile))
	if err != nil {
		return err
	}
	var due []string
	subjects := map[string]bool{}
	for _, note := range notes {
		if seq, subject := backupstore.ParseShredNote(filepath.Base(note)); seq <= last {
			due, subjects[subject] = append(due, note), true
		}
	}
	if len(due) == 0 {
		return nil
	}
	older, err := b.listOlderGenerations()
	for _, dir := range older {
		err = errors.Join(err, backupstore.EditQueue(ctx, dir, backupstore.EraseRequests(b.keys.LoadPayloadKey, subjects)))
	}
	for _, dir := range append([]string{b.dir}, older...) {
		files, unlisted := listByPrefix(dir, backupstore.PayloadsFile, false)
		err = errors.Join(err, unlisted)
		for _, file := range files {
			err = errors.Join(err, b.eraseFromFile(ctx, file, subjects, last))
		}
	}
	if err != nil {
		return err
	}
	if info, err := os.Stat(filepath.Join(b.dir, backupstore.PayloadsFile)); err == nil && info.Size() <= smallFileBytes {
		due, b.payloadCheck = append(due, filepath.Join(b.dir, prunedFile)), fileCheck{}
	}
	for _, name := range due {
		err = errors.Join(err, os.RemoveAll(name))
	}
	return err
}

// eraseFromFile finds the members of a line without decoding it, because it may be damaged.
func (b *Backup) eraseFromFile(ctx context.Context, path string, subjects map[string]bool, last uint64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close() // each write has been synced
	var end int64
	for in := bufio.NewReaderSize(f, 1<<20); ctx.Err() == nil; {
		line, err := in.ReadBytes('\n')
		if len(line) == 0 && errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		end += int64(len(line))
		_, rest, _ := bytes.Cut(line, []byte(`"subject":"`))
		subject, rest, _ := bytes.Cut(rest, []byte(`"`))
		if !subjects[string(subject)] {
			continue
		}
		m := archive.Message{Subject: string(subject)}
		_ = json.Unmarshal(line, &m) // a damaged line still yields its first members
		isShredded, err := b.isShredded(ctx, m, last)
		if isShredded && !backupstore.IsErased(m) {
			_, rest, _ = bytes.Cut(rest, []byte(`"data":"`))
			data, _, _ := bytes.Cut(rest, []byte(`"`))
			err = b.overwrite(f, end-int64(len(rest)), len(bytes.TrimRight(data, "=\n")))
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// overwrite replaces base64 digits with those of zeros.
func (b *Backup) overwrite(f *os.File, offset int64, digits int) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	isTracked := b.payloadFile.stamp.matches(f.Name())
	_, err := f.WriteAt(bytes.Repeat([]byte("A"), digits), offset)
	err = cmp.Or(err, f.Sync())
	if isTracked {
		b.payloadFile.stamp = newFileStamp(f.Name())
	}
	return err
}
