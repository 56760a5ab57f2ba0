package mcpserver

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A catalogEntry describes a registered operation. It also lists the guarantees that the [Strict]
// profile requires but that the operation does not provide.
type catalogEntry struct {
	wire.Operation
	lacks []string
}

// Names of the read-only tools.
const (
	toolBudget = "budget"
	toolStatus = "effect_status"
)

// toolName returns the unique tool name for an operation. The tool name is the operation's name,
// with a prefix added if needed to avoid colliding with a read-only tool.
func toolName(o events.OperationName) string {
	const prefix = "operation_"
	inner := string(o)
	for strings.HasPrefix(inner, prefix) {
		inner = strings.TrimPrefix(inner, prefix)
	}
	if inner == toolBudget || inner == toolStatus {
		return prefix + string(o)
	}
	return string(o)
}

// buildCatalog maps each tool name to the latest version of its operation that has not been
// retired. If every version of an operation has been retired, the operation is still included, so
// that a model can repeat a step that it submitted earlier.
func buildCatalog(all []wire.Operation) map[string]catalogEntry {
	out := map[string]catalogEntry{}
	for _, o := range all {
		name := toolName(o.Name)
		newest, known := out[name]
		if !known || newest.Retired && !o.Retired || newest.Retired == o.Retired && newest.Version < o.Version {
			out[name] = catalogEntry{Operation: o, lacks: missingGuarantees(&o)}
		}
	}
	return out
}

// isListed reports whether an operation appears in the tool list.
func (s *Server) isListed(o catalogEntry) bool {
	if o.Retired || o.Refused || o.Adapter == "caller" { // the node cannot send a caller's operation
		return false
	}
	return s.cfg.Profile == Ordinary || len(o.lacks) == 0
}

// refresh updates the tool list from the ledger's operations and notifies sessions of changes.
func (s *Server) refresh(ctx context.Context) error {
	turn := s.refreshSeq.Add(1)
	all, err := s.cfg.Client.Operations(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if turn < s.appliedSeq { // a newer refresh has already completed
		return nil
	}
	s.appliedSeq = turn
	s.operations = buildCatalog(all.Items)
	for _, o := range all.Items {
		s.versions[operationVersion{o.Name, o.Version}] = o
	}
	for name := range s.listed {
		if o, there := s.operations[name]; !there || !s.isListed(o) {
			delete(s.listed, name)
			s.mcp.RemoveTools(name)
		}
	}
	for name, o := range s.operations {
		if !s.isListed(o) {
			continue
		}
		if before, there := s.listed[name]; !there || !reflect.DeepEqual(before, o) {
			s.listed[name] = o
			s.mcp.AddTool(newToolDefinition(name, o), s.newHandler(o))
		}
	}
	return nil
}

// newToolDefinition returns the MCP tool definition for an operation.
func newToolDefinition(name string, o catalogEntry) *sdk.Tool {
	text := []string{cmp.Or(o.Description, "Runs the operation "+string(o.Name)+".")}
	if len(o.Units) > 0 {
		text = append(text, describeMaxCost(o))
	}
	if u := o.Unique; u != nil {
		duplicate := map[string]string{"refuse": "is refused", "approval": "requires a person's approval"}[u.Duplicate]
		text = append(text, "A second request with the business key "+u.Key+" "+duplicate+", even under another step.")
	}
	if len(o.lacks) > 0 {
		text = append(text, "If a response is lost, the outcome may remain unknown.")
	}
	hints := &sdk.ToolAnnotations{DestructiveHint: new(true), IdempotentHint: true, OpenWorldHint: new(true)}
	if o.ReadOnly {
		hints = &sdk.ToolAnnotations{ReadOnlyHint: true, OpenWorldHint: new(true)}
	}
	return &sdk.Tool{Name: name, Description: strings.Join(text, "\n"), InputSchema: inputSchema(&o.Operation), OutputSchema: jsontext.Value(briefResultSchema),
		Annotations: hints}
}

// describeMaxCost describes the maximum cost of an effect.
func describeMaxCost(o catalogEntry) string {
	bounds := make([]string, 0, len(o.Units))
	for _, u := range o.Units {
		bound := string(u)
		if expression := o.Cost[u]; expression != "" {
			bound += " " + expression
		}
		bounds = append(bounds, bound)
	}
	return "Maximum cost per step: " + strings.Join(bounds, ", ") + "."
}

// formatAmounts formats amounts as a comma-separated list, such as "calls 1, usd_cents 500".
func formatAmounts(a events.Amounts) string {
	parts := make([]string, 0, len(a))
	for _, u := range slices.Sorted(maps.Keys(a)) {
		parts = append(parts, string(u)+" "+strconv.FormatInt(a[u], 10))
	}
	return strings.Join(parts, ", ")
}
