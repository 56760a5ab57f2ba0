package local

import (
	"bytes"
	"context"
	_ "embed" // for the operation file and the policies
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// All guards of a ledger share these users.
const (
	producer events.Principal = "guard"
	executor events.Principal = "guard-executor"
)

var (
	//go:embed operation.yaml
	operationFile string
	//go:embed policy.cedar
	policies []byte

	descriptions = map[events.OperationName]string{
		wire.GuardOperation:        "A tool call that a person approves",
		wire.GuardAllowedOperation: "A call of a tool that the owner has allowed",
	}
)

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
	added, err := n.writeOperations(ctx, h)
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

// writeOperations writes the files of the operations that are not registered, and returns their names.
func (n Node) writeOperations(ctx context.Context, h *home.Home) (added []events.OperationName, err error) {
	var registered wire.List[wire.Operation]
	if err := n.asOperator(func(c *client.Client) (err error) { registered, err = c.Operations(ctx); return err }); err != nil {
		return nil, err
	}
	for _, name := range []events.OperationName{wire.GuardOperation, wire.GuardAllowedOperation} {
		i := slices.IndexFunc(registered.Items, func(o wire.Operation) bool { return o.Name == name })
		if i >= 0 && slices.Contains(registered.Items[i].Exposes, "arguments_sha256") {
			continue
		}
		text := []byte(strings.NewReplacer("NAME", string(name), "DESCRIPTION", descriptions[name]).Replace(operationFile))
		file, err := h.OperationFile(name, 0)
		if err != nil {
			return nil, err
		}
		old, err := home.ReadText(file)
		if isOwnersFile := err == nil && !bytes.Equal(old, text); isOwnersFile || i >= 0 {
			return nil, fmt.Errorf("the ledger in %s has another operation with the name %s; give the guard its own directory with --data", n.Dir, name)
		}
		if err := atomicfile.Write(file, text, 0o600); err != nil {
			return nil, err
		}
		added = append(added, name)
	}
	return added, nil
}
