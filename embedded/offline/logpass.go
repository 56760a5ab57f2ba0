package offline

import (
	"cmp"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// A logPass has everything that a recovery computes from the entries alone. It does not depend on a
// data directory or its marks, so a spare can compute it in advance.
type logPass struct {
	logFacts
	audit   *audit.Audit
	scratch *projector.Scratch // the audit's store
	derived *derivedStores     // nil if they are not being built
}

// auditResident is the number of records with which an audit needs no more memory than a node.
const auditResident = aggregate.Resident / 4

// newLogPass begins at entry 1. The caller must close the result.
func newLogPass(scratch *projector.Scratch) logPass {
	p := logPass{logFacts: logFacts{SHA256: events.ZeroDigest}, audit: audit.New(), scratch: scratch}
	scratch.LimitRecords(auditResident)
	p.audit.Keep(scratch, auditResident)
	return p
}

// advance must be called for each entry, after the audit has checked it.
func (p *logPass) advance(s *events.Stored) error {
	p.logFacts.add(s, p.audit.State())
	if p.derived != nil {
		p.derived.add(*s)
	}
	return p.audit.Unread()
}

// close removes the files that have not been saved or installed. It is idempotent.
func (p *logPass) close() error {
	if p.derived != nil {
		p.derived.remove()
	}
	return p.scratch.Close()
}

// logFacts is what the entries show and the final state does not. A spare saves it as JSON.
type logFacts struct {
	// These fields describe the last entry.
	Last     uint64
	SHA256   events.Digest
	LastGood events.Position
	Time     events.Instant

	FirstTime events.Instant // of the log's first entry
	LogBytes  int64          // what the entries take in a stream
	// ServedSeq and ServedAt identify the last entry that does not record a recovery.
	ServedSeq uint64
	ServedAt  events.Instant
	// GapAt is the time of the entry that first recorded the newest gap, or of the last entry that
	// opened the ledger before it, because the node that confirms a gap opens the ledger first.
	GapAt, OpenedAt events.Instant
	Gaps            []loggedGap
	Openings        []opening
	PayloadHistory  payloadHistory
}

// A loggedGap is a gap that the recovered log already has.
type loggedGap struct {
	Recorded, Since events.Instant
	Store           events.Digest
}

// An opening is an entry in which a node has opened the ledger.
type opening struct {
	Seq       uint64
	Node      string
	IsStandby bool
}

// add must be called with the state that follows the entry.
func (f *logFacts) add(s *events.Stored, state *aggregate.State) {
	for i := range s.Events {
		switch d := s.Events[i].Data.(type) {
		case events.LedgerOpened:
			f.OpenedAt = s.Time
			f.Openings = append(f.Openings, opening{Seq: s.Seq, Node: nodeID(d.Node), IsStandby: d.Standby})
		case events.LedgerRecovered:
			f.addRecovery(d, s.Time)
		default:
		}
	}
	f.PayloadHistory.observe(s, state)
	if _, isRecovery := s.Events[0].Data.(events.LedgerRecovered); !isRecovery {
		f.ServedSeq, f.ServedAt = s.Seq, s.Time
	}
	if s.Seq == 1 {
		f.FirstTime = s.Time
	}
	f.LogBytes += storedEntrySize(s.Seq, s.Body)
	f.Last, f.SHA256, f.LastGood, f.Time = s.Seq, s.SHA256, events.Position{Seq: s.Seq, Index: len(s.Events) - 1}, s.Time
}

func (f *logFacts) addRecovery(d events.LedgerRecovered, at events.Instant) {
	if !d.HistoryMissing {
		return
	}
	f.Gaps = append(f.Gaps, loggedGap{Recorded: at, Since: cmp.Or(d.Since, f.Time), Store: d.NewFingerprint})
	f.GapAt = at
	if d.Confirmed != nil {
		f.GapAt = f.OpenedAt
	}
}
