package rehearsal

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file lets a test go through a history that a writer of an earlier log format has recorded.

// Reenact is like [NewIn] for a test that begins in the given log format.
//
// If this version no longer writes that format, the world decides nothing before [World.Upgrade].
// Each command applies the entry that the old writer made of it, from testdata/logs/TEST.jsonl.zst.
// So those commands only narrate the log, and their decisions have no refusal. A test can check how
// the log is read, and what is decided after the upgrade.
//
// A test that needs several logs of one format must ask for them in a fixed order.
func Reenact(t testing.TB, format int) *World {
	t.Helper()
	if format >= events.OldestWrittenLogFormat {
		return NewIn(format)
	}
	n, _ := reenactments.LoadOrStore(reenactment{t, format}, new(int))
	*n.(*int)++
	return ReenactNamed(t, fmt.Sprintf("%s format %d log %d", t.Name(), format, *n.(*int)))
}

// ReenactNamed is like [Reenact] for the test's log with the given name.
func ReenactNamed(t testing.TB, name string) *World {
	t.Helper()
	entries, err := LogsOf(t)[name].Open()
	if err != nil || len(entries) == 0 {
		t.Fatalf("no log %q was recorded: %v", name, err)
	}
	w := ReenactLog(entries)
	t.Cleanup(func() {
		if len(w.past) > 0 && !t.Failed() {
			t.Errorf("the test ends before entry %d of the log %q, want it to go through all entries", w.past[0].Seq, name)
		}
	})
	return w
}

// reenactments counts the logs that each test has asked for.
var reenactments sync.Map

type reenactment struct {
	t      testing.TB
	format int
}

// LogsOf returns the logs that were recorded for a test and its subtests.
func LogsOf(t testing.TB) map[string]Log {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	data, err := os.ReadFile(filepath.Join("testdata", "logs", test+".jsonl.zst"))
	if err != nil {
		t.Fatal(err)
	}
	all, err := DecodeLogs(data)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// ReenactLog is like [Reenact] for the given log. The world begins after the log's first task.
func ReenactLog(entries []events.Stored) *World {
	start := 1 + slices.IndexFunc(entries, func(e events.Stored) bool { return e.Events[0].Type == events.TypeTaskOpened })
	w := Resume(entries[:start])
	w.isReenacting, w.past = true, entries[start:]
	return w
}

// reenact applies the entry that was recorded at the current time, if there is one. Each decision
// has all of its events.
func (w *World) reenact(commands []aggregate.Command) []aggregate.Decision {
	var d aggregate.Decision
	if len(w.past) > 0 && w.past[0].Time < w.At {
		panic(fmt.Sprintf("the test has skipped entry %d of its recorded log", w.past[0].Seq))
	}
	if len(w.past) > 0 && w.past[0].Time == w.At {
		entry := w.past[0]
		w.State = w.State.Branch()
		w.State.Apply(&entry)
		w.Touched = w.State.Touched()
		w.State.ClearTouched()
		w.Entries, w.past = append(w.Entries, entry), w.past[1:]
		d = decisionOf(commands[0], entry.Events)
	}
	return slices.Repeat([]aggregate.Decision{d}, len(commands))
}

// decisionOf returns as much of a decision as its events show.
func decisionOf(c aggregate.Command, emitted []events.Event) aggregate.Decision {
	d := aggregate.Decision{Events: emitted, EffectID: emitted[0].EffectID}
	_, isReport := c.(aggregate.Report) // it concerns the attempt that has ended, and not the ledger's next one
	for _, ev := range emitted {
		switch data := ev.Data.(type) {
		case events.Prepared:
			if !isReport {
				d.EffectID = ev.EffectID
			}
		case events.Dispatched:
			d.Claimed = true
		case events.ReconcileStarted:
			d.AttemptID = data.AttemptID
		default:
		}
	}
	return d
}

// ResumeAll returns a world at the end of each log that was recorded for a test, in the order of their names.
func ResumeAll(t testing.TB) (all []*World) {
	t.Helper()
	logs := LogsOf(t)
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		entries, err := logs[name].Open()
		if err != nil {
			t.Fatalf("log %q: %v", name, err)
		}
		all = append(all, Resume(entries))
	}
	return all
}
