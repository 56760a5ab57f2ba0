package wire

import "github.com/effectd/effectd/events"

// These types request proofs, which can be verified using only the ledger's public key
// (specification section 17). Hashes are encoded in base64, as they are in a signed log head.

type (
	// An InclusionRequest requests a proof that all of an effect's events are in the log. If
	// Receipt is set, the proof covers only the effect's admission.
	InclusionRequest struct {
		EffectID events.EffectID `json:"effect_id"`
		Receipt  bool            `json:"receipt,omitzero"`
		// TimeoutMS is how long to wait for a signed head that covers the events.
		TimeoutMS int64 `json:"timeout_ms,omitzero"`
		// Limit and Offset select a page of the proof's events, for a proof that does not fit in one
		// message. Every other member of the reply, including the signature, describes the whole proof.
		Limit  int64 `json:"limit,omitzero"`
		Offset int64 `json:"offset,omitzero"`
		// Head is the signed head of an earlier reply. Pages that name the same head belong to the
		// same proof.
		Head string `json:"head,omitzero"`
	}
	// A ConsistencyRequest requests a proof that the latest signed log head extends an earlier one.
	// If Size is zero, the reply contains only the latest head, without a proof.
	ConsistencyRequest struct {
		Size int64 `json:"size,omitzero"` // number of events in the earlier head
	}
)

func (r *InclusionRequest) check() *Error {
	return firstError(CheckID("effect_id", r.EffectID), CheckMS("timeout_ms", r.TimeoutMS), CheckAmount("limit", r.Limit),
		CheckAmount("offset", r.Offset))
}

func (r *ConsistencyRequest) check() *Error { return CheckAmount("size", r.Size) }

// An Inclusion proves that an effect's events are in the log. The Merkle tree hashes prove that the
// events are present and in the given order, while Signature attests to their log positions.
// Signature covers the digest of all the other fields, and is created with the same key that signed
// the log head.
type Inclusion struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	EffectID events.EffectID `json:"effect_id"`
	Key      string          `json:"key"`  // name and hash of the public key
	Head     string          `json:"head"` // the log head, as a signed note
	// Successors is the chain of key rotation statements that leads from the ledger's earlier keys
	// to Key. Each statement is signed by the preceding key.
	Successors []string `json:"successors,omitempty"`
	// Complete is true if the proof covers all of the effect's events up to the head, rather than
	// only the admission.
	Complete  bool            `json:"complete,omitzero"`
	Receipt   *events.Receipt `json:"receipt,omitzero"`
	Events    []Included      `json:"events"`
	Signature string          `json:"signature,omitzero"` // in signed note format
}

// InclusionDocument is the document type that identifies an [Inclusion] in its signature.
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
	// Successors is the chain of key rotation statements. See [Inclusion.Successors].
	Successors []string `json:"successors,omitempty"`
}

// Heads reports whether the node is signing log heads, and describes the latest signed head.
type Heads struct {
	Signing bool   `json:"signing"`
	Reason  string `json:"reason,omitzero"` // why this node is not signing
	// Key is the ledger's public key. Do not trust this value for verification. A verifier must get
	// the key from the ledger's owner instead.
	Key      string          `json:"key,omitzero"`
	Size     int64           `json:"size,omitzero"` // number of events in the latest head
	Position events.Position `json:"position"`      // position of the head's last event
	Time     events.Instant  `json:"time,omitzero"` // time of the head's last entry
}

// A Passport is a file that contains all of an effect's events, and that anyone can verify with the
// ledger's public key. A passport that contains only the admission event is called a receipt.
type Passport struct {
	V      int           `json:"v"`
	Events []HistoryItem `json:"events"`
	Proof  Inclusion     `json:"proof"`
}
