package checkpointer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

var errSignerWithheld = errors.New("the new signing key is not in the backup's keyring yet")

// ReloadKeys switches to the signing key that is currently on disk, and loads the key changes that
// need to be recorded in the log.
func (c *Checkpointer) ReloadKeys() {
	defer func() {
		select {
		case c.keysReloaded <- struct{}{}:
		default:
		}
	}()
	// Read the key before the list of changes. A rotation writes them in the opposite order, so the
	// list always includes the change for the key that was read.
	key, keyErr := c.Home.HeadKey()
	changes, err := c.Home.KeyChanges()
	if err != nil {
		c.Logger.Error("cannot read the list of key changes, so the changes cannot be recorded in the log", "error", err)
	}
	withheld := c.WithheldKeys()
	changes = slices.DeleteFunc(changes, func(k events.KeyChanged) bool { return slices.Contains(withheld, k.PublicKey) })
	c.mu.Lock()
	// Skip signing key changes that do not have a rotation statement, because the `confirm-place`
	// command records those.
	c.pendingKeys = slices.DeleteFunc(changes, func(k events.KeyChanged) bool { return k.Key == events.KeyOfHeads && k.Statement == "" })
	c.mu.Unlock()
	if c.Signer() == nil && keyErr == nil && c.openSigner != nil { // the key has arrived since the start
		if signer, err := c.openSigner(); err == nil {
			c.isSignerWithheld.Store(slices.Contains(withheld, signer.Verifier().String()))
			c.signer.CompareAndSwap(nil, signer)
			c.recordError(nil)
		}
	}
	if c.Signer() == nil {
		return
	}
	if keyErr != nil {
		c.Logger.Error("cannot read the signing key; continuing to sign heads with the previous key", "error", keyErr)
		return
	}
	if !slices.Contains(withheld, key.Verifier.String()) {
		c.Signer().Renew(key)
	}
	c.isSignerWithheld.Store(slices.Contains(withheld, c.Signer().Verifier().String()))
}

// RecordKeyChanges records each pending key change in the log exactly once.
func (c *Checkpointer) RecordKeyChanges(ctx context.Context) error {
	c.mu.Lock()
	pending := c.pendingKeys
	c.mu.Unlock()
	if len(pending) == 0 {
		return nil
	}
	for _, k := range pending {
		if err := c.Ledger.DoSystem(ctx, aggregate.ChangeKey{KeyChanged: k}); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pendingKeys = slices.DeleteFunc(slices.Clone(c.pendingKeys), func(k events.KeyChanged) bool { return slices.Contains(pending, k) })
	return nil
}

// CollectRotationStatements returns the chain of key rotation statements from the first signing key
// to the key that signed the given head. Later rotations are omitted, because a witness trusts only
// the last key in a chain.
func (c *Checkpointer) CollectRotationStatements(head string) (out []string) {
	for _, k := range c.Ledger.State().Head().Keys {
		if k.Key != events.KeyOfHeads || k.Statement == "" {
			continue
		}
		if isSignedBy(k.Former, head) {
			break
		}
		out = append(out, k.Statement)
	}
	return out
}

func isSignedBy(key, head string) bool {
	v, err := checkpoint.ParseVerifier(key)
	if err == nil {
		_, err = v.Open(head)
	}
	return err == nil
}

// CurrentSigningKey returns the ledger's current signing key according to the log, and the chain of
// rotation statements from the first key to the current one.
func (c *Checkpointer) CurrentSigningKey(ctx context.Context) (key *checkpoint.Key, successors []string, err error) {
	if key, err = c.Home.HeadKey(); err != nil {
		return nil, nil, fmt.Errorf("%w; copy %s from the node where you ran effectd init", err, c.Home.HeadKeyFile())
	}
	if c.isSignerWithheld.Load() {
		return nil, nil, errSignerWithheld
	}
	if err := c.RecordKeyChanges(ctx); err != nil {
		return nil, nil, err
	}
	head := c.Ledger.State().Head()
	if public := key.Verifier.String(); c.Signer() == nil || public != c.Signer().Verifier().String() || head.HeadKey() != "" && public != head.HeadKey() {
		return nil, nil, fmt.Errorf("%s does not contain the current key for signing log heads; copy the current signing key "+
			"to that path and restart this node", c.Home.HeadKeyFile())
	}
	for _, k := range head.Keys {
		if k.Key == events.KeyOfHeads && k.Statement != "" {
			successors = append(successors, k.Statement)
		}
	}
	return key, successors, nil
}

// HasUnusedKey reports whether this node has a new head-signing key that the log has not recorded.
func (c *Checkpointer) HasUnusedKey() bool {
	recorded := c.Ledger.State().Head().Keys
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.pendingKeys, func(k events.KeyChanged) bool {
		return k.Key == events.KeyOfHeads && !slices.Contains(recorded, k)
	})
}
