package wire

import "github.com/effectd/effectd/events"

// Requests for proofs that can be verified with only the ledger's public key (SPEC 17). Hashes are
// in base64, as in a signed head.

type (
	// An InclusionRequest requests a proof for all of an effect's events, or only for the admission
	// if Receipt is set.
	InclusionRequest struct {
		EffectID events.EffectID `json:"effect_id"`
		Receipt  bool            `json:"receipt,omitzero"`
		// TimeoutMS is how long to wait for a signed head that covers the events.
		TimeoutMS int64 `json:"timeout_ms,omitzero"`
	}
	// A ConsistencyRequest requests a proof that the latest head extends an earlier head. Without a
	// size, the reply contains only the latest head.
	ConsistencyRequest struct {
		Size int64 `json:"size,omitzero"` // number of events in the earlier head
	}
)

func (r *InclusionRequest) check() *Error {
	return firstError(CheckID("effect_id", r.EffectID), CheckMS("timeout_ms", r.TimeoutMS))
}

func (r *ConsistencyRequest) check() *Error { return CheckAmount("size", r.Size) }

// An Inclusion proves that an effect's events are in the log. The Merkle tree proves the events and
// their order, and Signature proves their log positions. The signature covers the digest of all
// other fields, and is created with the key that signed the head.
type Inclusion struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	EffectID events.EffectID `json:"effect_id"`
	Key      string          `json:"key"`  // name and hash of the public key
	Head     string          `json:"head"` // signed note
	// Successors is the chain of key rotation statements that leads from the ledger's earlier keys
	// to Key. Each statement is signed by the preceding key.
	Successors []string `json:"successors,omitempty"`
	// Complete is true if the proof covers all of the effect's events up to the head, rather than
	// only the admission.
	Complete  bool            `json:"complete,omitzero"`
	Receipt   *events.Receipt `json:"receipt,omitzero"`
	Events    []Included      `json:"events"`
	Signature string          `json:"signature,omitzero"` // signed note
}

// InclusionDocument is the document kind under which an [Inclusion] is signed.
const InclusionDocument = "inclusion"

// Digest returns the digest that Signature covers.
func (i Inclusion) Digest() events.Digest {
	i.Signature = ""
	return events.DigestOf(i)
}

// Included is the inclusion proof and log position of one event.
type Included struct {
	Position    events.Position `json:"position"`
	SHA256      events.Digest   `json:"sha256"`       // digest of the stored event
	EntrySHA256 events.Digest   `json:"entry_sha256"` // digest of the stored entry
	EntryTime   events.Instant  `json:"entry_time"`
	Leaf        int64           `json:"leaf"` // 0-based index of the event in the log
	Hashes      []string        `json:"hashes"`
}

// Consistency contains the latest signed head and a proof that it extends an earlier head.
type Consistency struct {
	Head   string   `json:"head"`
	Size   int64    `json:"size"` // size of the earlier head, or 0 if none was given
	Hashes []string `json:"hashes"`
	// Successors is the key chain, as in [Inclusion].
	Successors []string `json:"successors,omitempty"`
}

// Heads is the status of head signing.
type Heads struct {
	Signing bool   `json:"signing"`
	Reason  string `json:"reason,omitzero"` // why this node is not signing
	// Key is the ledger's public key. A verifier must not trust this value, and must get the key
	// from the ledger's owner.
	Key      string          `json:"key,omitzero"`
	Size     int64           `json:"size,omitzero"` // number of events in the latest head
	Position events.Position `json:"position"`      // position of the head's last event
	Time     events.Instant  `json:"time,omitzero"` // time of the head's last entry
}

// A Passport contains all events of one effect, in a file that anyone can verify with the ledger's
// public key. A passport with only the admission is a receipt.
type Passport struct {
	V      int           `json:"v"`
	Events []HistoryItem `json:"events"`
	Proof  Inclusion     `json:"proof"`
}
