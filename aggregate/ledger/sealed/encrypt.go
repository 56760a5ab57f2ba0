package sealed

import (
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Encrypt encrypts other data that may contain a protected payload, such as a copy of a request.
func (k *Key) Encrypt(data []byte) []byte { return k.seal(data) }

// Decrypt is the inverse of [Key.Encrypt], also for a previous key. A nil key decrypts nothing.
func (k *Key) Decrypt(ciphertext []byte) ([]byte, error) { return k.open(ciphertext) }

// MatchesQueued reports whether the payload of a message of the queue is stored under one of the given
// subjects when it is sealed, with this key or a previous one.
func (k *Key) MatchesQueued(subject string, body []byte, subjects map[string]bool) bool {
	tenant, _, _ := strings.Cut(strings.TrimPrefix(subject, wire.RequestPrefix), ".")
	c := aggregate.Caller{Tenant: events.Tenant(tenant)}
	r, malformed := wire.Decode[wire.SubmitRequest](body)
	for ; malformed == nil && k != nil; k = k.former {
		if subjects[wire.PayloadSubject(c.Tenant, k.digest(c, *r.RunID, *r.CausalID, r.Payload))] {
			return true
		}
	}
	return false
}
