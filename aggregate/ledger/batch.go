package ledger

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// maxBatchAge is the maximum time that can pass between assigning a timestamp to a batch and
// appending the batch's entry to the log.
const maxBatchAge = 500 * time.Millisecond

// maxDecideTime is the maximum time that the writer spends deciding the commands in one batch
// (invariant W12), unless appends are slow.
const maxDecideTime = 25 * time.Millisecond

const maxDecideBudget = 100 * time.Millisecond

// decideBudget is maxDecideTime, or up to maxDecideBudget if the last append took as long. Ending a batch early would
// then cost the remaining commands more than it saves the others.
func (l *Ledger) decideBudget() time.Duration {
	return min(max(time.Duration(l.appendTook.Load()), maxDecideTime), maxDecideBudget)
}

// A batch is a group of commands whose events are appended to the log as a single entry.
type batch struct {
	base     *aggregate.State // state before the batch; never modified
	branch   *aggregate.State // state after the batch
	at       events.Instant
	commands []*pendingCommand
	outcomes []Outcome // one per command
	events   []events.Event
	encoded  [][]byte // points into buffer until the batch is sealed
	buffer   *[]byte
	bytes    int

	deciding time.Duration // total time spent deciding
	// excused is the time spent deciding a command that was already known to be slow. It does not
	// count toward the batch's age.
	excused time.Duration

	// isPrompt is set if the batch waits for no append, and follows neither a discarded batch nor a failed or
	// stalled append.
	isPrompt      bool
	fusedTimeouts []time.Duration // of the calls that are claimed with their admissions

	size   int64      // size of the entry in the log; set when the batch is sealed
	result chan error // receives the result of the append
}

// decide evaluates a command and adds it to the batch. If the command is known to be slow, or its
// events might not fit in the entry, decide returns false and the caller must put the command in a
// new batch.
func (l *Ledger) decide(b *batch, p *pendingCommand) bool {
	first, rest := splitSequence(p.command)
	if len(b.events) > 0 && !l.canFitInBatch(b, first) {
		return false
	}
	if p.slow && len(b.commands) > 0 {
		return false
	}
	began := l.cfg.Read().Mono
	l.logClock(b)
	o := l.decideOne(b, first)
	if _, opens := first.(aggregate.OpenLedger); opens {
		l.logClock(b)
	}
	if call, isFused := p.command.(fusedCall); isFused {
		l.fuseClaim(b, call, &o)
	}
	preceding := make([]Outcome, 0, len(rest))
	for _, next := range rest {
		hasTime := b.deciding+l.cfg.Read().Mono-began <= l.decideBudget()
		if !o.isPlainlyAccepted() || !hasTime || !l.canFitInBatch(b, next) {
			break
		}
		preceding = append(preceding, o)
		o = l.decideOne(b, next)
	}
	o.preceding = preceding
	b.commands, b.outcomes = append(b.commands, p), append(b.outcomes, o)
	took := l.cfg.Read().Mono - began
	if p.slow {
		b.excused = took
	}
	b.deciding += took
	p.slow = p.slow || took > maxDecideTime
	return true
}

// decideOne evaluates one command on the batch's branch, and adds its events to the batch.
func (l *Ledger) decideOne(b *batch, command aggregate.Command) Outcome {
	if refusal := l.checkPolicyIsApplied(command, b.branch); refusal != nil {
		return Outcome{At: b.at, Decision: aggregate.Decision{Refusal: refusal}}
	}
	if full := l.checkCapacity(b, command); full != nil {
		command = aggregate.RefuseForRoom{Of: command, Why: full}
	}
	o, used := Outcome{At: b.at}, len(*b.buffer)
	o.Decision = b.branch.Decide(command, aggregate.Input{At: b.at, ID: l.ids.next(b.at, l.cfg.Entropy), Seq: b.base.Seq() + 1, Index: len(b.events),
		Buffer: b.buffer, IsFull: l.hasNoRoomForRetry(b, command)})
	b.events = append(b.events, o.Events...)
	b.encoded = append(b.encoded, o.Encoded...)
	for _, encoded := range o.Encoded {
		b.bytes += len(encoded)
	}
	// Drop the encoded events of a refused command. They do not count toward the entry's size
	// limit, so keeping them would let the buffer grow without bound.
	if len(o.Events) == 0 {
		*b.buffer = (*b.buffer)[:used]
	} else {
		l.noteCanceledRun(command)
	}
	o.Encoded = nil // the next batch reuses the buffer
	return o
}

// canFitInBatch reports whether a command's events are certain to fit in the entry.
func (l *Ledger) canFitInBatch(b *batch, c aggregate.Command) bool {
	switch c := c.(type) {
	case aggregate.ChangeAccess, aggregate.ChangePolicy:
		// The event for either of these commands can be as large as a whole NATS message.
		return false
	case aggregate.RegisterOperation:
		return len(b.events) < l.cfg.MaxEvents && b.bytes+2*len(c.Contract.Text) <= l.cfg.MaxBytes
	default:
	}
	most := aggregate.MostEvents(c)
	record := int(b.base.Head().Limits.RecordBytes)
	return len(b.events)+most <= l.cfg.MaxEvents && b.bytes+min(most, 4)*record <= l.cfg.MaxBytes
}

// seal builds the batch's entry. No commands may be added afterwards.
func (b *batch) seal(writer events.Incarnation) events.Stored {
	head := b.base.Head()
	id := head.LedgerID
	if opened, ok := b.events[0].Data.(events.LedgerOpened); ok {
		id = opened.LedgerID
	}
	entry := events.SealEncoded(events.Entry{V: b.branch.Format(), LedgerID: id, Seq: head.Seq + 1, Prev: head.SHA256, Time: b.at,
		Writer: writer, Events: slices.Clone(b.events)}, b.encoded)
	b.branch.Seal(entry.Seq, entry.SHA256, b.at)
	b.buffer = nil
	b.size = int64(len(entry.Body)) + entryOverheadBytes
	return entry
}

// sendReplies sends the outcome of each command in the batch to the caller that submitted the
// command (invariant W1).
func (b *batch) sendReplies() {
	for i := range b.outcomes {
		b.outcomes[i].State = b.branch
		b.commands[i].reply <- b.outcomes[i]
	}
}

// recycle returns an empty batch with the slices of b, which must not be used afterwards.
func (b *batch) recycle() *batch {
	return &batch{commands: emptied(b.commands), outcomes: emptied(b.outcomes), events: emptied(b.events), encoded: emptied(b.encoded)}
}

func emptied[T any](s []T) []T { return slices.Delete(s, 0, len(s)) }
