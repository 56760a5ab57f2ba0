package rehearsal

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/oklog/ulid/v2"
)

// LedgerID is the ID of every simulated ledger.
const LedgerID events.LedgerID = "01K0000000000000000000LEDG"

// Node is the name of the simulated node.
const Node = "node-1"

// Fingerprint is the store fingerprint of every simulated ledger.
var Fingerprint = events.DigestBytes([]byte("store"))

// Start is the initial ledger time of a [World].
const Start events.Instant = 1_767_225_600_000_000_000 // 2026-01-01T00:00:00Z

// World is a simulated ledger. It is not safe for concurrent use.
type World struct {
	State        *aggregate.State
	At           events.Instant // ledger time of the next command
	Entries      []events.Stored
	Life         events.Incarnation // the node's current incarnation
	Touched      []aggregate.Key    // records that the last entry changed
	IsFull       bool               // see [aggregate.Input]
	decided      uint64             // number of decisions so far, used to generate IDs
	incarnations int

	// isReenacting is set until the upgrade of a recorded log, and past has the entries that are still to come.
	isReenacting bool
	past         []events.Stored
}

// Limits holds the default ledger limits of a [World].
var Limits = events.Limits{Profile: "local", EffectRecords: 10_000, LiveBytes: 64 << 20, RecordBytes: 64 << 10, PermitTTLMS: 300_000,
	PreparedPerPrincipal: 1000, RequestsInFlight: 1024}

// Empty returns a [World] whose log is empty.
func Empty() *World { return &World{State: aggregate.New(), At: Start} }

// New returns a world with an open ledger, the default rules and a root task "t". The task is held
// by [Producer] and [Other], has a budget of 10,000 usd_cents and 20 wires, and expires after one
// day.
func New() *World { return NewLimited(Limits) }

// NewLimited is like [New], but uses the given limits.
func NewLimited(l events.Limits) *World {
	w := Empty()
	w.mustDo(w.startIncarnation(l))
	return w.withDefaults()
}

// NewIn is like [New] in any log format that this version writes. The ledger keeps that format until
// [World.Upgrade].
func NewIn(format int) *World {
	if format == events.NewestLogFormat {
		return New()
	}
	w := Empty()
	w.TakeOverWith(Recorded(fmt.Sprintf("format%d/start", format)).Entries[0])
	return w.withDefaults()
}

// withDefaults adds the default rules and the task "t" to an open ledger.
func (w *World) withDefaults() *World {
	w.mustDo(aggregate.ChangeAccess{Users: Users()})
	for _, c := range Contracts() {
		w.mustDo(aggregate.RegisterOperation{Contract: c})
	}
	w.mustDo(aggregate.ChangePolicy{Text: Policy})
	w.mustDo(w.OpenTask(Operator, "t", "", events.Amounts{"usd_cents": 10_000, "wires": 20}, Producer, Other))
	return w
}

func (w *World) mustDo(c aggregate.Command) {
	if d := w.Do(c); d.Refusal != nil {
		panic(d.Refusal)
	}
}

// startIncarnation starts a new incarnation of the node and returns the command with which that
// incarnation opens the ledger.
func (w *World) startIncarnation(l events.Limits) aggregate.OpenLedger {
	w.incarnations++
	w.Life = events.Incarnation(w.newULID(uint64(w.incarnations) << 40).String())
	return aggregate.OpenLedger{LedgerID: LedgerID, Writer: w.Life, Node: Node, Program: "rehearsal", Limits: l, Fingerprint: Fingerprint}
}

// Takeover starts the node's next incarnation and returns the command that makes that incarnation
// the leader.
func (w *World) Takeover() aggregate.Command { return w.startIncarnation(w.State.Head().Limits) }

// Restart simulates a restart of the node.
func (w *World) Restart() aggregate.Decision { return w.Do(w.Takeover()) }

// Tick advances ledger time.
func (w *World) Tick(d time.Duration) { w.At = w.At.Add(d) }

// Do decides one command and appends its events as one entry.
func (w *World) Do(c aggregate.Command) aggregate.Decision { return w.Batch(c)[0] }

// Batch decides commands in order and appends all their events as one entry.
func (w *World) Batch(commands ...aggregate.Command) []aggregate.Decision {
	w.At += events.Instant(time.Millisecond)
	if len(commands) == 0 {
		return nil
	}
	if open, _ := commands[0].(aggregate.OpenLedger); open.Upgrade && len(w.past) == 0 {
		w.isReenacting = false
	}
	if w.isReenacting {
		return w.reenact(commands)
	}
	head, branch := w.State.Head(), w.State.Branch()
	entry := events.Entry{LedgerID: LedgerID, Seq: head.Seq + 1, Prev: head.SHA256, Time: w.At, Writer: w.Life}
	var decisions []aggregate.Decision
	var encoded [][]byte
	for _, c := range commands {
		d := branch.Decide(c, w.nextInput(len(entry.Events)))
		if d.Credential != nil {
			d = branch.Decide(WithCredential(c, aggregate.Credential{By: d.Credential.Digest, SHA256: credentialFingerprint, QuerySHA256: credentialFingerprint}), w.nextInput(len(entry.Events)))
		}
		entry.Events = append(entry.Events, d.Events...)
		encoded = append(encoded, d.Encoded...)
		decisions = append(decisions, d)
	}
	if len(entry.Events) > 0 {
		entry.V = branch.Format()
		stored := events.SealEncoded(entry, encoded)
		branch.Seal(stored.Seq, stored.SHA256, stored.Time)
		w.Touched = branch.Touched()
		branch.ClearTouched()
		w.State = branch
		w.Entries = append(w.Entries, stored)
	}
	return decisions
}

// credentialFingerprint is the fingerprint of every credential in a simulated ledger.
var credentialFingerprint = events.DigestBytes([]byte("credential"))

// WithCredential returns a copy of c that carries the given credential, as an endpoint would supply
// it. If the command issues a permit, the credential is recorded in that permit.
func WithCredential(c aggregate.Command, bound aggregate.Credential) aggregate.Command {
	switch c := c.(type) {
	case aggregate.RetryByOperator:
		c.Credential = bound
		return c
	case aggregate.Prepare:
		c.Credential = bound
		return c
	case aggregate.Approve:
		c.Credential = bound
		return c
	default: // other commands do not issue permits
		return c
	}
}

// nextInput returns the input for the next decision.
func (w *World) nextInput(index int) aggregate.Input {
	w.decided++
	return aggregate.Input{At: w.At, ID: w.newULID(w.decided << 16), Seq: w.State.Seq() + 1, Index: index, IsFull: w.IsFull}
}

func (w *World) newULID(n uint64) ulid.ULID {
	var id ulid.ULID
	_ = id.SetTime(uint64(w.At.Time().UnixMilli()))
	binary.BigEndian.PutUint64(id[8:], n)
	return id
}
