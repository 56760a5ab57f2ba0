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
)

// ResultSealer returns a function that encrypts a result of the protected effect e, so that the
// result can be written to the log (S6). The returned function does no I/O. ResultSealer returns
// the same errors as [Store.Open].
func (s *Store) ResultSealer(ctx context.Context, e *aggregate.Effect) (func(events.Raw) string, error) {
	p, err := s.unseal(ctx, e)
	if err != nil {
		return nil, err
	}
	aead, err := p.resultCipher()
	if err != nil {
		return nil, err
	}
	return func(result events.Raw) string {
		return base64.StdEncoding.EncodeToString(aead.Seal(nil, nil, result, []byte(e.ID)))
	}, nil
}

// OpenResult decrypts a result that was sealed for e. After [ErrAway] the caller may retry. Any
// other error means that the result cannot be read, usually because the payload was shredded.
func (s *Store) OpenResult(ctx context.Context, e *aggregate.Effect, sealed string) (events.Raw, error) {
	at, err := s.attach(ctx)
	if err != nil {
		return nil, err
	}
	// A shredded payload is the normal case here, so one read is enough even in a cluster.
	stored, err := at.read(ctx, e.Prepared.PayloadRef)
	if err != nil {
		return nil, err
	}
	p, err := s.decrypt(ctx, at, e, stored.Data)
	if err != nil {
		return nil, err
	}
	aead, err := p.resultCipher()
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

// resultCipher derives the key for an effect's results from the payload's stored ciphertext. The
// ciphertext starts with a random nonce and exists nowhere else in the ledger. Once the ciphertext
// is overwritten, the result key cannot be derived again, even with the payload key and a correctly
// guessed payload.
func (p unsealedPayload) resultCipher() (cipher.AEAD, error) {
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
