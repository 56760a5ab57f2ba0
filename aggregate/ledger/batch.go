package ledger

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// maxAge is how old the ledger time of a batch may be when its entry is offered.
const maxAge = 500 * time.Millisecond

// maxDeciding is how long the writer decides commands before it closes their batch (W12).
const maxDeciding = 25 * time.Millisecond

// batch is one entry being decided.
type batch struct {
	base     *aggregate.State // before it; not changed
	branch   *aggregate.State // after it
	at       events.Instant
	batch    []*pending
	outcomes []Outcome // of the batch
	events   []events.Event
	encoded  [][]byte // in buffer, until the batch is sealed
	buffer   *[]byte
	bytes    int

	deciding time.Duration // spent on its commands
	excused  time.Duration // spent on a command that was known to be slow; not part of its age

	size   int64      // what it takes in the log, once sealed
	landed chan error // gets what became of the entry
}

// decide decides a command on what the ones before it leave; false if it does not
// surely fit the entry, or is slow and must start a batch.
func (l *Ledger) decide(t *batch, p *pending) bool {
	if len(t.events) > 0 && !l.fits(t, p.command) || p.slow && len(t.batch) > 0 {
		return false
	}
	began := l.cfg.Read().Mono
	o, command := Outcome{At: t.at}, p.command
	if full := l.noCapacity(t, command); full != nil {
		command = aggregate.RefuseForRoom{Of: command, Why: full}
	}
	used := len(*t.buffer)
	o.Decision = t.branch.Decide(command, aggregate.Input{At: t.at, ID: l.newID(t.at), Seq: t.base.Seq() + 1, Index: len(t.events), Buffer: t.buffer})
	t.events = append(t.events, o.Events...)
	t.encoded = append(t.encoded, o.Encoded...)
	for _, b := range o.Encoded {
		t.bytes += len(b)
	}
	if len(o.Events) == 0 { // drop what was encoded and refused: no limit of an entry would bound it
		*t.buffer = (*t.buffer)[:used]
	}
	o.Encoded = nil // the next batch writes over it
	t.batch, t.outcomes = append(t.batch, p), append(t.outcomes, o)
	took := l.cfg.Read().Mono - began
	if p.slow {
		t.excused = took
	}
	t.deciding += took
	p.slow = p.slow || took > maxDeciding
	return true
}

// fits reports whether another decision surely fits the entry.
func (l *Ledger) fits(t *batch, c aggregate.Command) bool {
	switch c := c.(type) {
	case aggregate.ChangeAccess, aggregate.ChangePolicy: // each may need a whole message
		return false
	case aggregate.RegisterOperation:
		return len(t.events) < l.cfg.MaxEvents && t.bytes+2*len(c.Contract.Text) <= l.cfg.MaxBytes
	default:
	}
	most := aggregate.MostEvents(c)
	record := int(t.base.Head().Limits.RecordBytes)
	return len(t.events)+most <= l.cfg.MaxEvents && t.bytes+min(most, 4)*record <= l.cfg.MaxBytes
}

// seal makes the entry of the batch; nothing more is decided in it.
func (t *batch) seal(writer events.Incarnation) events.Stored {
	head := t.base.Head()
	id := head.LedgerID
	if opened, ok := t.events[0].Data.(events.LedgerOpened); ok {
		id = opened.LedgerID
	}
	entry := events.SealEncoded(events.Entry{V: t.branch.Format(), LedgerID: id, Seq: head.Seq + 1, Prev: head.SHA256, Time: t.at,
		Writer: writer, Events: t.events}, t.encoded)
	t.branch.Seal(entry.Seq, entry.SHA256, t.at)
	t.encoded, t.buffer = nil, nil
	t.size = int64(len(entry.Body)) + entryBytes
	return entry
}

// answer sends every outcome of the batch to its caller (W1).
func (t *batch) answer() {
	for i := range t.outcomes {
		t.outcomes[i].State = t.branch
		t.batch[i].reply <- t.outcomes[i]
	}
}
