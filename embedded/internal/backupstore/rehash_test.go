package backupstore

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A rehashedLog is a directory's log that is rehashed in the smallest possible steps.
type rehashedLog struct {
	*testing.T
	model
	dir      directory
	progress Rehash
}

func newRehashedLog(t *testing.T, entries int) *rehashedLog {
	l := &rehashedLog{T: t, dir: directory(t.TempDir())}
	l.id = testLedger
	l.growBy(entries)
	l.write(0, "")
	check(t, l.run(0))
	return l
}

func (l *rehashedLog) growBy(entries int) {
	for range entries {
		l.grow("first")
	}
}

// write writes the log, with another text in one entry unless seq is 0.
func (l *rehashedLog) write(seq int, text string) {
	lines := slices.Clone(l.log)
	if seq > 0 {
		lines[seq-1] = bytes.Replace(lines[seq-1], []byte("first"), []byte(text), 1)
	}
	check(l.T, os.WriteFile(filepath.Join(string(l.dir), LogFile), append(bytes.Join(lines, []byte("\n")), '\n'), 0o600))
}

// run keeps the progress only after a success, as a caller does.
func (l *rehashedLog) run(skipped int) error {
	next := l.progress
	_, err := next.run(l.Context(), l.dir, uint64(skipped), 0)
	if err == nil {
		l.progress = next
	}
	return err
}

func TestRehashFindsDamageWithinAWeekUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	const week, entries, growth = 7 * 24, 200, 3
	// Entries 1 to 4 surround the end of the first step, and entry 202 is newer than the first round.
	for _, seq := range []int{1, 2, 3, 4, 100, 200, 202} {
		l := newRehashedLog(t, entries)
		runs := 0
		for err := error(nil); err == nil; runs++ {
			if runs == week {
				t.Fatalf("damage to entry %d was not found in %d runs", seq, week)
			}
			skipped := len(l.log)
			l.growBy(growth)
			if runs == 0 {
				l.write(0, "")
			} else {
				l.write(seq, "worst")
			}
			err = l.run(skipped)
		}
		if err := l.run(len(l.log)); !errors.Is(err, ErrDamaged) {
			t.Errorf("entry %d: the next run returned %v, want the damage again", seq, err)
		}
		l.write(0, "")
		if err := l.run(len(l.log)); err != nil {
			t.Errorf("entry %d: after the repair, error = %v, want none", seq, err)
		}
	}
}

func TestRehashReportsItsShare(t *testing.T) {
	t.Parallel()
	l := newRehashedLog(t, 10*RunsPerRound)
	for run := uint64(1); run <= RunsPerRound; run++ {
		want := Rehashed{Skipped: 10 * RunsPerRound, Entries: 10, RoundPercent: 100 * run / RunsPerRound}
		if got, err := l.progress.run(t.Context(), l.dir, want.Skipped, 0); got != want || err != nil {
			t.Fatalf("run %d = %+v, %v, want %+v", run, got, err, want)
		}
	}
	if got, err := l.progress.Run(t.Context(), l.dir, 10*RunsPerRound); got.Entries != got.Skipped || err != nil {
		t.Errorf("run = %+v, %v, want all of a small backup", got, err)
	}
}

func TestRehashFindsResizedLogAtOnce(t *testing.T) {
	t.Parallel()
	l := newRehashedLog(t, 500)
	l.write(400, "longer")
	for range 2 {
		if err := l.run(500); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "entry 400 ") {
			t.Errorf("error = %v, want damage to entry 400", err)
		}
	}
}

func TestRehashFindsReplacedObjectAtOnce(t *testing.T) {
	t.Parallel()
	b, _, _ := newBackup(t, 12)
	store, err := Open(b.URL)
	check(t, err)
	var saved Rehash
	_, err = saved.run(t.Context(), store, 0, 0)
	check(t, err)
	objects := b.Objects(logPrefix)
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		b.Set(name, objects[name][:len(objects[name])/2])
		progress := saved
		if _, err := progress.run(t.Context(), store, 12, 0); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
			t.Errorf("error = %v, want damage to %s", err, name)
		}
		b.Set(name, objects[name])
	}
	if got, err := saved.run(t.Context(), store, 12, 0); got.Entries != 1 || err != nil {
		t.Errorf("after the repair, run = %+v, %v, want one entry", got, err)
	}
}
