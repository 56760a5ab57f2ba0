package local

import (
	"bytes"
	"context"
	_ "embed" // for the operation files
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// formatWithHiddenArguments is the first log format whose nodes key the digest of the arguments, and show
// an approver a protected payload.
const formatWithHiddenArguments = 9

var (
	//go:embed operation.yaml
	protectedTemplate string
	// plainTemplate logs the arguments. Versions 0.5.0 to 0.10.0 wrote exactly this text.
	//
	//go:embed operation_v1.yaml
	plainTemplate string

	operationNames = []events.OperationName{wire.GuardOperation, wire.GuardAllowedOperation}
	descriptions   = map[events.OperationName]string{
		wire.GuardOperation:        "A tool call that a person approves",
		wire.GuardAllowedOperation: "A call of a tool that the owner has allowed",
	}
)

func fillTemplate(template string, name events.OperationName) []byte {
	return []byte(strings.NewReplacer("NAME", string(name), "DESCRIPTION", descriptions[name]).Replace(template))
}

// loggedRules is what the running node has loaded.
type loggedRules struct {
	wire.Status
	operations []wire.Operation
}

func (n Node) readRules(ctx context.Context) (r loggedRules, err error) {
	err = n.asOperator(func(c *client.Client) error {
		all, err := c.Operations(ctx)
		if err != nil {
			return err
		}
		r.operations = all.Items
		r.Status, err = c.Status(ctx)
		return err
	})
	return r, err
}

func (r loggedRules) versionsOf(name events.OperationName) []wire.Operation {
	return slices.DeleteFunc(slices.Clone(r.operations), func(o wire.Operation) bool { return o.Name != name })
}

// chooseTemplate hides the arguments unless that would disable a part of the policy (invariant L3).
func (r loggedRules) chooseTemplate(policyText []byte) string {
	p, err := policy.Parse(policyText, nil)
	readsArguments := func(name events.OperationName) bool { return p.LineThatReads(name, "arguments") > 0 }
	if err != nil || r.Format < formatWithHiddenArguments || slices.ContainsFunc(operationNames, readsArguments) {
		return plainTemplate
	}
	return protectedTemplate
}

// writeOperations writes the files of the operations that are not registered, and returns their names.
func (n Node) writeOperations(ctx context.Context, h *home.Home, policyText []byte) (added []events.OperationName, err error) {
	rules, err := n.readRules(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range operationNames {
		versions := rules.versionsOf(name)
		if len(versions) > 0 && slices.Contains(versions[0].Exposes, "arguments_sha256") {
			continue
		}
		if len(versions) > 0 || hasOwnersFile(h, name) {
			return nil, fmt.Errorf("the ledger in %s has another operation with the name %s; give the guard its own directory with --data", n.Dir, name)
		}
		if err := writeOperation(h, name, rules.chooseTemplate(policyText)); err != nil {
			return nil, err
		}
		added = append(added, name)
	}
	return added, nil
}

// hideArguments replaces each operation that logs its arguments, and that the owner has neither edited nor
// retired. Guards name no version, so running ones use the new one for their next write.
func (n Node) hideArguments(ctx context.Context, h *home.Home) error {
	rules, err := n.readRules(ctx)
	if err != nil {
		return err
	}
	names := slices.DeleteFunc(slices.Clone(operationNames), func(name events.OperationName) bool {
		versions := rules.versionsOf(name)
		if len(versions) != 1 || versions[0].Version != 1 || versions[0].Retired {
			return true
		}
		plain, err := operation.Compile("", fillTemplate(plainTemplate, name))
		return err != nil || plain.Digest != versions[0].Digest || hasOwnersFile(h, name)
	})
	if len(names) == 0 {
		return nil
	}
	text, err := home.ReadPolicy(h.PolicyFile())
	basis, basisErr := h.Basis()
	switch err := errors.Join(err, basisErr); {
	case err != nil || rules.chooseTemplate(text) == plainTemplate:
		return err
	case basis.Policy != home.Revision{Number: rules.PolicyRevision, SHA256: events.DigestBytes(events.SavedAnew(text))}:
		return fmt.Errorf("%s differs from the policy in force, which may read them; undo the changes, or run %s", h.PolicyFile(), n.command("policy apply"))
	}
	for _, name := range names {
		if err := writeOperation(h, name, protectedTemplate); err != nil {
			return err
		}
	}
	return n.Apply(h, home.Request{Operations: names})
}

// hasOwnersFile reports whether a file has the operation's name or defines it, but has no text of a guard.
func hasOwnersFile(h *home.Home, name events.OperationName) bool {
	usual, err := h.OperationFile(name, 0)
	files, _, listErr := h.OperationFiles()
	return errors.Join(err, listErr) != nil || slices.ContainsFunc(files, func(file string) bool {
		text, _ := home.ReadText(file) // an unreadable file is no guard's
		isFrom := func(template string) bool { return bytes.Equal(events.SavedAnew(text), fillTemplate(template, name)) }
		c, err := operation.Compile(file, text)
		return (file == usual || err == nil && c.Name == name) && !isFrom(plainTemplate) && !isFrom(protectedTemplate)
	})
}

func writeOperation(h *home.Home, name events.OperationName, template string) error {
	file, err := h.OperationFile(name, 0)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, fillTemplate(template, name), 0o600)
}
