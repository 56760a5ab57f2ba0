package marks

import (
	"context"
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// A Kind identifies what keeps a mark.
type Kind string

// The kinds of marks.
const (
	Anchor     Kind = "anchor"
	Backup     Kind = "backup"
	Archive    Kind = "archive"
	Feed       Kind = "feed"
	Heads      Kind = "heads"
	Projection Kind = "projection"
	Directory  Kind = "data directory" // the file reached-N
	Outside    Kind = "outside mark"   // see [OutsideFile]
)

// A Mark records that the log once contained an entry.
type Mark struct {
	Kind Kind `json:"kind"`
	// Node is the node that reported the mark. It is empty if this process read the mark itself.
	Node     string         `json:"node,omitzero"`
	Location string         `json:"location,omitzero"`
	Seq      uint64         `json:"seq"` // 0 if the mark is empty
	SHA256   events.Digest  `json:"sha256"`
	Time     events.Instant `json:"time"` // ledger time of the entry (invariant R3)
	// Disputed is set if the mark has conflicted with the log before (invariant R4).
	Disputed bool `json:"disputed,omitzero"`
}

// AnyEntry is the digest of a [Directory] mark that records only a position.
const AnyEntry = events.ZeroDigest

// String returns the mark's name, for use in a sentence.
func (m Mark) String() string {
	name := "the " + string(m.Kind)
	if m.Kind == Heads {
		name = "the newest signed head"
	}
	if m.Location != "" {
		name += " in " + m.Location
	}
	if m.Node != "" && m.Kind != Feed && m.Kind != Heads {
		name += " of node " + m.Node
	}
	return name
}

// A History is a log, or a copy of one, with which marks are compared.
type History interface {
	// Digest returns the digest of an entry. If the log ends before that entry, it returns an empty
	// digest and the log's last sequence number. It returns the mark's own digest if the log extends
	// beyond the entry, but the entry is in an archive that cannot be read.
	Digest(ctx context.Context, m Mark) (sha events.Digest, last uint64, err error)
	// HasGapAfter reports whether the log records a gap later than the given time.
	HasGapAfter(ctx context.Context, at events.Instant) (bool, error)
}

// A Conflict is a mark that proves that the log has gone backwards.
type Conflict struct {
	Mark
	Ahead   bool   // the log ends before the mark
	Last    uint64 // the log's last entry, if Ahead is set
	Differs bool   // the log has another entry at the mark's position
}

// IsMissing reports whether the log still lacks the mark's entry.
func (c Conflict) IsMissing() bool { return c.Ahead || c.Differs }

// Describe returns the first entry that is affected, and the reason. The log is referred to by the
// given noun.
func (c Conflict) Describe(log string) (seq uint64, reason string) {
	switch {
	case c.Ahead:
		return c.Last + 1, fmt.Sprintf("the %s ends at entry %d, but %s has recorded entry %d", log, c.Last, c.Mark, c.Seq)
	case c.Differs:
		return c.Seq, "the entry differs from the one recorded by " + c.Mark.String()
	}
	return c.Seq, fmt.Sprintf("the %s has been behind %s, and has not been checked since", log, c.Mark)
}

// A Result sorts marks by what they prove.
type Result struct {
	Contained []Mark
	// Superseded lists the marks that do not match the log, but belong to an older generation.
	Superseded []Mark
	Conflicts  []Conflict
}

// Compare compares a log with marks, which the caller must already have read (invariant R1).
func Compare(ctx context.Context, log History, all ...Mark) (r Result, err error) {
	// Confirming the end of a replicated log takes seconds, so it is done once.
	last, hasEnded := uint64(0), false
	for _, m := range all {
		if m.Seq == 0 {
			continue
		}
		var sha events.Digest
		if !hasEnded || m.Seq <= last {
			var end uint64
			if sha, end, err = log.Digest(ctx, m); err != nil {
				return r, err
			}
			if sha == "" {
				last = end
			} else if m.Kind == Directory && m.SHA256 == AnyEntry {
				sha = AnyEntry
			}
		}
		if sha == m.SHA256 && !m.Disputed {
			r.Contained = append(r.Contained, m)
			continue
		}
		switch older, err := log.HasGapAfter(ctx, m.Time); {
		case err != nil:
			return r, err
		case older:
			r.Superseded = append(r.Superseded, m)
		default:
			hasEnded = hasEnded || sha == ""
			r.Conflicts = append(r.Conflicts, Conflict{Mark: m, Ahead: sha == "", Last: last, Differs: sha != "" && sha != m.SHA256})
		}
	}
	return r, nil
}

// Supersedes reports whether a mark of the given kind that this process read is superseded.
func (r Result) Supersedes(kind Kind, location string) bool {
	return slices.ContainsFunc(r.Superseded, func(m Mark) bool { return m.Kind == kind && m.Location == location && m.Node == "" && !m.Disputed })
}
