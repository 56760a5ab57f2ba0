package explorer

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/rehearsal"
)

// This file begins a search with histories that were recorded in an earlier log format. The name of each log
// lists its moves, such as "0 claim | 0 the bank pays", so that the model can go through them too.

// upgradedWorlds returns the world after each recorded history within the bounds, and after its upgrade.
func (s *search) upgradedWorlds() (all []*world) {
	data, err := os.ReadFile(fmt.Sprintf("testdata/format%d.jsonl.zst", s.format))
	if err != nil {
		s.t.Fatal(err)
	}
	logs, err := rehearsal.DecodeLogs(data)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		played, used := s.parseHistory(name)
		if used.rare > s.limit.rare || used.changes > s.limit.changes {
			continue
		}
		entries, err := logs[name].Open()
		if err != nil {
			s.t.Fatal(err)
		}
		w := s.newWorld(rehearsal.ReenactLog(entries))
		if w.replay(played); w.used.attempts > s.limit.attempts {
			continue
		}
		w.history = &history{earlier: w.history, move: &move{name: "the log is upgraded", cost: change}}
		w.upgrade()
		w.used.rare, w.used.changes, w.Entries = used.rare, used.changes, nil
		s.judge(w)
		all = append(all, w)
	}
	if len(all) == 0 {
		s.t.Fatal("no recorded history is within the bounds, want some")
	}
	return all
}

// parseHistory returns the moves in the name of a log, and what they cost.
func (s *search) parseHistory(name string) (played []history, used bounds) {
	for text := range strings.SplitSeq(name, " | ") {
		number, moveName, _ := strings.Cut(text, " ")
		attempt, err := strconv.Atoi(number)
		n := slices.IndexFunc(s.moves, func(m move) bool { return m.name == moveName })
		if err != nil || n < 0 {
			s.t.Fatalf("a recorded history has the unknown move %q", text)
		}
		played = append(played, history{move: &s.moves[n], attempt: attempt})
		used.rare, used.changes = used.rare+s.moves[n].cost.rare, used.changes+s.moves[n].cost.changes
	}
	return played, used
}

func (w *world) replay(played []history) {
	for _, h := range played {
		h.earlier, w.history = w.history, &h
		h.move.play(w, h.attempt)
	}
}
