package checkpoint

import (
	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events/wire"
)

// A Witness remembers the last signed head that it accepted, and accepts a new head only if it
// extends that one. When run on a different machine from the ledger, it can detect that the log has
// been forked, or that the ledger's entire disk has been rolled back.
//
// A Witness is an immutable value and performs no I/O. To check the ledger, the caller sends the
// result of [Witness.Request] as a `proof.consistency` request, and passes the reply to
// [Witness.Check]. If [Decision.MustStore] is set, the caller must store the reply durably before
// it uses [Decision.Next] for the next check.
type Witness struct {
	key      Verifier // the ledger's current public key
	accepted Head     // the last accepted head; Size is 0 if there is none
}

// NewWitness returns a witness that has not accepted any head yet. Obtain the public key from the
// ledger's owner, rather than trusting the ledger to report its own key.
func NewWitness(key Verifier) Witness { return Witness{key: key} }

// ResumeWitness restores a witness from a stored reply. The key must be the witness's initial key
// or a successor that the witness later accepted. ResumeWitness fails unless the stored head was
// signed by that key, or by a successor listed in the reply.
func ResumeWitness(key Verifier, stored wire.Consistency) (Witness, error) {
	keys := key.Follow(stored.Successors)
	head, err := OpenAny(keys, stored.Head)
	if err != nil {
		return Witness{}, err
	}
	return Witness{key: keys[len(keys)-1], accepted: head}, nil
}

// Key returns the public key that the witness currently trusts. The next head must be signed with
// this key, or with its successor if the key has been rotated.
func (w Witness) Key() Verifier { return w.key }

// Request returns the request for the ledger's latest head and its consistency proof.
func (w Witness) Request() wire.ConsistencyRequest {
	return wire.ConsistencyRequest{Size: w.accepted.Size}
}

// A Verdict is the result of comparing a head with the last accepted head.
type Verdict string

// These are the verdicts that [Witness.Check] can return.
const (
	// VerdictFirst means that this is the first head that the witness has accepted.
	VerdictFirst        Verdict = "first"
	VerdictSame         Verdict = "same"         // the log has not grown
	VerdictContinues    Verdict = "continues"    // the log has grown and extends the earlier log
	VerdictContradicted Verdict = "contradicted" // the signature or the proof is invalid
)

// A Decision is the result of checking one reply.
type Decision struct {
	Verdict    Verdict
	Head       Head    // the head in the reply, if its signature is valid
	Err        error   // why the verdict is [VerdictContradicted]
	KeyChanged bool    // the head was signed by a newly accepted successor key
	MustStore  bool    // the witness's state has changed, so the reply must be stored
	Next       Witness // the witness to use for the next check; unchanged if the head was rejected
}

// Check verifies the reply to [Witness.Request]. Once a key has designated a successor, any head
// that the old key signs counts as a contradiction.
func (w Witness) Check(reply wire.Consistency) Decision {
	keys := w.key.Follow(reply.Successors)
	key := keys[len(keys)-1]
	head, err := key.Open(reply.Head)
	if err == nil && w.accepted.Size > 0 {
		err = head.Continues(w.accepted, parseProof(reply.Hashes))
	}
	d := Decision{Verdict: VerdictContinues, Head: head, Next: Witness{key: key, accepted: head}}
	switch {
	case err != nil:
		return Decision{Verdict: VerdictContradicted, Head: head, Err: err, Next: w}
	case w.accepted.Size == 0:
		d.Verdict = VerdictFirst
	case w.accepted.Size == head.Size:
		d.Verdict = VerdictSame
	}
	d.KeyChanged = key.String() != w.key.String()
	d.MustStore = d.KeyChanged || d.Verdict != VerdictSame
	return d
}

// parseProof parses the hashes of a proof. An invalid hash is replaced with zero, so the proof
// fails verification.
func parseProof(texts []string) tlog.TreeProof {
	proof := make(tlog.TreeProof, len(texts))
	for i, text := range texts {
		proof[i], _ = tlog.ParseHash(text)
	}
	return proof
}
