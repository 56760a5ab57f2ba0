package doctor

import (
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/projector"
)

// Bisect finds the first entry after which the directory's projection differs from a replay of the
// log. If otherDir is not empty, Bisect compares against the projection in otherDir instead.
func (doc *Doctor) Bisect(log projector.Entries, otherDir string) Diagnosis {
	const check = "projection"
	broken := func(err error) Diagnosis {
		return newFaultDiagnosis(check, err.Error(), "stop the node, then run ", hint.New("rebuild", ""))
	}
	stored, err := datadir.OpenProjection(doc.Data)
	if err != nil {
		return broken(err)
	}
	defer stored.Close() //nolint:errcheck // it is a temporary copy

	with, upTo := "a fresh replay of the log", stored.Seq()
	empty := "the projection"
	var diverged uint64
	if otherDir == "" {
		diverged, err = stored.Replayed(log)
	} else {
		var other *projector.Stored
		if other, err = datadir.OpenProjection(otherDir); err != nil {
			return broken(err)
		}
		defer other.Close() //nolint:errcheck // it is a temporary copy
		with, upTo = "the projection in "+otherDir, min(upTo, other.Seq())
		if other.Seq() == 0 {
			empty = with
		}
		diverged, err = stored.Beside(other)
	}
	switch {
	case err != nil:
		return broken(err)
	case upTo == 0:
		return newWarningDiagnosis(check, "nothing was compared, because "+empty+" has no stored entries yet",
			"a running node stores new entries within a minute or two; repeat the command then")
	case diverged == 0:
		return newOKDiagnosis(check, "matches "+with+" up to entry "+words.Number(int64(upTo)))
	}
	return newFaultDiagnosis(check, "diverges from "+with+" at entry "+words.Number(int64(diverged))+describeEntry(log, diverged), "the log is authoritative, so stop the node "+
		"and run ", hint.New("rebuild", ""), "; to see the current differences: ", hint.New("diff", "--projection"))
}

// describeEntry lists the first few events in an entry. The result is meant to be appended to a
// message, so it starts with a colon: ": settled 01J…, settled 01J…".
func describeEntry(log projector.Entries, seq uint64) string {
	var names []string
	err := log(func(s *events.Stored) (bool, error) {
		for i := range s.Events {
			if s.Seq == seq && len(names) < 8 {
				names = append(names, strings.TrimSpace(string(s.Events[i].Type)+" "+string(s.Events[i].EffectID)))
			}
		}
		return s.Seq < seq, nil
	})
	if err != nil || len(names) == 0 {
		return ""
	}
	return ": " + strings.Join(names, ", ")
}
