package embedded

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// renewKeys signs with the key that is there now, and finds what the log has to know of it.
func (c *checkpoints) renewKeys() {
	key, unread := c.home.HeadKey() // read before the changes: a rotation notes its change, then writes the key
	changes, err := c.home.KeyChanges()
	if err != nil {
		c.logger.Error("the log is not told which keys of the ledger were changed", "error", err)
	}
	c.mu.Lock()
	c.keys = slices.DeleteFunc(changes, func(k events.KeyChanged) bool { return k.Key == events.KeyOfHeads && k.Statement == "" }) // said where it was confirmed
	c.mu.Unlock()
	if c.signer == nil {
		return
	}
	if unread != nil {
		c.logger.Error("heads are signed with the former key", "error", unread)
		return
	}
	c.signer.Renew(key)
}

// tellKeys has the log know of each changed key, once. A log of format 1 cannot.
func (c *checkpoints) tellKeys(ctx context.Context) error {
	c.mu.Lock()
	untold := c.keys
	c.mu.Unlock()
	if len(untold) == 0 || c.ledger.State().Format() < 2 {
		return nil
	}
	for _, k := range untold {
		if err := c.ledger.DoSystem(ctx, aggregate.ChangeKey{KeyChanged: k}); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keys = slices.DeleteFunc(slices.Clone(c.keys), func(k events.KeyChanged) bool { return slices.Contains(untold, k) })
	return nil
}

// successors lead from the key that heads were signed with first to the one that has signed a head, and
// no further: a witness believes only the last key that it is led to.
func (c *checkpoints) successors(head string) (out []string) {
	for _, k := range c.ledger.State().Head().Keys {
		if k.Key != events.KeyOfHeads || k.Statement == "" {
			continue
		}
		if signedBy(k.Former, head) {
			break
		}
		out = append(out, k.Statement)
	}
	return out
}

func signedBy(key, head string) bool {
	v, err := checkpoint.ParseVerifier(key)
	if err == nil {
		_, err = v.Open(head)
	}
	return err == nil
}
