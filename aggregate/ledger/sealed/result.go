package sealed

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ResultSealer returns a function that encrypts the results of the protected effect e, so that they
// can be written to the log (invariant S6). The returned function does not perform any I/O.
// ResultSealer returns the same errors as [Store.Open].
func (s *Store) ResultSealer(ctx context.Context, e *aggregate.Effect) (func(events.Raw) string, error) {
	aead, err := s.resultCipher(ctx, e)
	if err != nil {
		return nil, err
	}
	return func(result events.Raw) string {
		return base64.StdEncoding.EncodeToString(aead.Seal(nil, nil, result, []byte(e.ID)))
	}, nil
}

func (s *Store) resultCipher(ctx context.Context, e *aggregate.Effect) (cipher.AEAD, error) {
	// No node can have removed the payload while the first attempt is still in flight (invariant S5).
	isPayloadUnchanged := e.State == wire.StateDispatched && e.Prepared.Binding.Retry == nil
	if aead := s.recent.take(e.Prepared.PayloadRef); aead != nil && isPayloadUnchanged {
		return aead, nil
	}
	p, err := s.unseal(ctx, e)
	if err != nil {
		return nil, err
	}
	return p.newResultCipher()
}

// OpenResult decrypts a result that was sealed for e. After [ErrAway] the caller may retry. Any
// other error means that the result cannot be read, usually because the payload was shredded.
func (s *Store) OpenResult(ctx context.Context, e *aggregate.Effect, sealed string) (events.Raw, error) {
	at, err := s.attach(ctx)
	if err != nil {
		return nil, err
	}
	// A missing payload is expected here, because it may have been shredded. So read it only once,
	// even in a cluster, rather than retrying to confirm that it is gone.
	stored, err := at.read(ctx, e.Prepared.PayloadRef)
	if err != nil {
		return nil, err
	}
	p, err := s.decrypt(ctx, at, e, stored.Data)
	if err != nil {
		return nil, err
	}
	aead, err := p.newResultCipher()
	if err != nil {
		return nil, err
	}
	ciphertext, err := base64.StdEncoding.DecodeString(sealed)
	if err != nil {
		return nil, errors.New("the sealed result is not valid base64")
	}
	result, err := aead.Open(nil, nil, ciphertext, []byte(e.ID))
	if err != nil {
		return nil, errors.New("the sealed result cannot be decrypted with the key derived from the stored payload")
	}
	return result, nil
}

// newResultCipher returns the cipher that is used to encrypt an effect's results.
//
// The cipher's key is derived from the payload's stored ciphertext, which starts with a random
// nonce and is not stored anywhere else in the ledger. Without a copy of the ciphertext, the key
// cannot be derived again, even by someone who has the payload key and can guess the payload.
func (p unsealedPayload) newResultCipher() (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, p.ciphertext, p.key.salt, "effectd result", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
