package mcp

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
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
			out[name] = catalogEntry{o, missingGuarantees(&o)}
		}
	}
	return out
}

// isListed reports whether an operation appears in the tool list.
func (s *Server) isListed(o catalogEntry) bool {
	return !o.Retired && !o.Refused && (s.cfg.Profile == Ordinary || len(o.lacks) == 0)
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
	for name, o := range s.operations {
		if !s.isListed(o) {
			continue
		}
		if before, there := s.listed[name]; !there || !reflect.DeepEqual(before, o) {
			s.listed[name] = o
			s.mcp.AddTool(newToolDefinition(name, o), func(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
				return s.handleToolCall(ctx, r, o)
			})
		}
	}
	for name := range s.listed {
		if o, there := s.operations[name]; !there || !s.isListed(o) {
			delete(s.listed, name)
			s.mcp.RemoveTools(name)
		}
	}
	return nil
}

// findUnlistedOperation looks up an operation that is not in the tool list, so that the server can
// explain why the operation is unavailable. If it returns an error, the caller must not conclude
// that the operation does not exist.
func (s *Server) findUnlistedOperation(ctx context.Context, name string) (o catalogEntry, found bool, err error) {
	if name == toolBudget || name == toolStatus {
		return o, false, nil
	}
	s.mu.Lock()
	_, listed := s.listed[name]
	s.mu.Unlock()
	if listed {
		return o, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerWithin/2)
	defer cancel()
	if err = s.refresh(ctx); err != nil {
		s.cfg.Logger.Warn("cannot refresh the tool list after a call to an unlisted tool", "tool", name, "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.operations[name]
	if _, listed = s.listed[name]; known {
		err = nil
	}
	return o, known && !listed, err
}

// newToolDefinition returns the MCP tool definition for an operation.
func newToolDefinition(name string, o catalogEntry) *sdk.Tool {
	text := []string{o.Description}
	if o.Description == "" {
		text[0] = "Runs the operation " + string(o.Name) + "."
	}
	text = append(text, describeMaxCost(o))
	if u := o.Unique; u != nil {
		duplicate := map[string]string{"refuse": "is refused", "approval": "requires a person's approval"}[u.Duplicate]
		text = append(text, "Each action is identified by the business key "+u.Key+". A second request for the same action "+duplicate+", even if it uses a different step name.")
	}
	if len(o.lacks) > 0 {
		text = append(text, "This operation's contract does not guarantee the following: "+strings.Join(o.lacks, "; ")+". If a response is lost, the outcome may remain unknown.")
	}
	yes := true
	hints := &sdk.ToolAnnotations{DestructiveHint: &yes, IdempotentHint: true, OpenWorldHint: &yes}
	if o.ReadOnly {
		text = append(text, "This tool is read-only and does not take a \"step\" argument. Each call performs a new read and uses one unit "+
			"of the \"effects\" budget.")
		hints = &sdk.ToolAnnotations{ReadOnlyHint: true, OpenWorldHint: &yes}
	}
	return &sdk.Tool{Name: name, Description: strings.Join(text, "\n"), InputSchema: inputSchema(&o.Operation), OutputSchema: jsontext.Value(resultSchema),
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
	switch {
	case len(bounds) > 0:
		return "Maximum cost per step: " + strings.Join(bounds, ", ") + "."
	case o.Supports[string(events.GuaranteeFiniteCost)]:
		return "Calling this tool costs nothing."
	}
	return "The operation's contract does not specify a cost."
}

// addBudgetsToToolList appends the remaining budget to the description of each operation's tool.
func (s *Server) addBudgetsToToolList(ctx context.Context, r *sdk.ListToolsResult) *sdk.ListToolsResult {
	task, err := s.fetchTask(ctx)
	if err != nil {
		s.cfg.Logger.Warn("cannot read the task; listing tools without the remaining budget", "task", s.cfg.Task, "err", err)
		return r
	}
	out := *r
	out.Tools = slices.Clone(r.Tools)
	for i, t := range out.Tools {
		if t.Name == toolBudget || t.Name == toolStatus {
			continue
		}
		s.mu.Lock()
		units := s.operations[t.Name].Units
		if len(units) == 0 { // fall back to the built-in "effects" unit, which every call consumes
			units = []events.Unit{"effects"}
		}
		s.mu.Unlock()
		tool := *t
		tool.Description += "\n" + describeRemainingBudget(&task, units)
		out.Tools[i] = &tool
	}
	return &out
}

// describeRemainingBudget describes the task's remaining budget in the given units.
func describeRemainingBudget(t *wire.Task, units []events.Unit) string {
	if t.Closed != nil {
		return "The task is closed and accepts no new requests."
	}
	left := make([]string, len(units))
	for i, u := range units {
		left[i] = string(u) + " " + strconv.FormatInt(t.Budgets[u].Available, 10)
	}
	return "Remaining budget: " + strings.Join(left, ", ") + "."
}

// formatAmounts formats amounts as a comma-separated list, such as "calls 1, usd_cents 500".
func formatAmounts(a events.Amounts) string {
	parts := make([]string, 0, len(a))
	for _, u := range slices.Sorted(maps.Keys(a)) {
		parts = append(parts, string(u)+" "+strconv.FormatInt(a[u], 10))
	}
	return strings.Join(parts, ", ")
}
