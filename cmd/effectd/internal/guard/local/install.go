package local

import (
	"bytes"
	"context"
	_ "embed" // for the policies
	"errors"
	"fmt"
	"path/filepath"

	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
)

// All guards of a ledger share these users.
const (
	producer events.Principal = "guard"
	executor events.Principal = "guard-executor"
)

//go:embed policy.cedar
var policies []byte

// checkUsers returns an error unless the node accepts both users, which are installed last.
func (n Node) checkUsers() error {
	for _, user := range []events.Principal{executor, producer} {
		c, err := n.dial(user)
		if err != nil {
			return fmt.Errorf("connect as %s: %w", user, err)
		}
		c.Close()
	}
	return nil
}

// install adds the operations, the policies and the users.
func (n Node) install(ctx context.Context, h *home.Home) error {
	unlock, err := filelock.Lock(ctx, filepath.Join(n.Dir, "wrap.lock")) // earlier versions lock the same file
	if err != nil {
		return err
	}
	defer unlock()
	policy, err := n.extendPolicy(h)
	if err != nil {
		return err
	}
	added, err := n.writeOperations(ctx, h, policy)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(h.PolicyFile(), policy, 0o600); err != nil {
		return err
	}
	if err := n.Apply(h, home.Request{Policy: events.DigestBytes(policy), Operations: added}); err != nil {
		return err
	}
	for _, u := range []home.NewUser{
		{Principal: producer, Role: events.RoleProducer},
		{Principal: executor, Role: events.RoleExecutor, Operations: []string{string(wire.GuardOperation), string(wire.GuardAllowedOperation)}},
	} {
		u.Tenant = home.DefaultTenant
		if _, _, err := h.AddUser(u); err != nil && !errors.Is(err, home.ErrUserExists) {
			return err
		}
		if err := n.Apply(h, home.Request{User: events.ActorOf(u.Tenant, u.Principal)}); err != nil {
			return err
		}
	}
	return nil
}

// extendPolicy returns the policy in force, with the guard's policies (invariant L3).
func (n Node) extendPolicy(h *home.Home) ([]byte, error) {
	text, err := home.ReadPolicy(h.PolicyFile())
	basis, basisErr := h.Basis()
	if err := errors.Join(err, basisErr); err != nil {
		return nil, err
	}
	isInForce := func(text []byte) bool { return events.DigestBytes(events.SavedAnew(text)) == basis.Policy.SHA256 }
	switch {
	case !isInForce(text) && !isInForce(bytes.TrimSuffix(text, policies)):
		return nil, fmt.Errorf("%s differs from the policy in force, and the set-up would apply it; undo the changes, or run %s", h.PolicyFile(), n.command("policy apply"))
	case bytes.Contains(text, []byte(`@id("guard-requests-approval")`)):
		return text, nil
	}
	return append(events.SavedAnew(text), policies...), nil
}
