package sealed

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"

	"github.com/effectd/effectd/aggregate"
)

// referenceDigestBytes tells the references of one step apart.
const referenceDigestBytes = 12

// ReferenceConcealer is [aggregate.State.ReferenceConcealer] with the payload keys, so that the log cannot confirm a
// guess at a hidden value. The returned function does not perform any I/O.
func (s *Store) ReferenceConcealer(ctx context.Context, state *aggregate.State, e *aggregate.Effect) (func(string) string, error) {
	at, err := s.attach(ctx)
	if err != nil {
		return nil, err
	}
	state = state.Reading()
	conceal := state.ReferenceConcealer(e, func(reference string) (digests []string) {
		for k := at.key; k != nil; k = k.former {
			mac := hmac.New(sha256.New, k.salt)
			mac.Write([]byte("reference " + reference)) // no other input of this key begins so
			digests = append(digests, hex.EncodeToString(mac.Sum(nil)[:referenceDigestBytes]))
		}
		return digests
	})
	return conceal, state.Unread()
}
