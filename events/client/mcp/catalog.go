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

// offer is an operation as the ledger lists it, and what its contract lacks for [Strict].
type offer struct {
	wire.Operation
	lacks []string
}

// The names of the tools that read.
const (
	toolBudget = "budget"
	toolStatus = "effect_status"
)

// toolName is the name of an operation's tool: that of the operation, unless one that reads has it. No two
// operations share one.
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

// offers are the versions that are asked for, by the names of their tools: the newest that are not retired. One
// whose versions are all retired is known, so that a step that has used it can be repeated.
func offers(all []wire.Operation) map[string]offer {
	out := map[string]offer{}
	for _, o := range all {
		name := toolName(o.Name)
		newest, known := out[name]
		if !known || newest.Retired && !o.Retired || newest.Retired == o.Retired && newest.Version < o.Version {
			out[name] = offer{o, lacking(&o)}
		}
	}
	return out
}

// lists reports whether a tool stands on the list.
func (s *Server) lists(o offer) bool {
	return !o.Retired && !o.Refused && (s.cfg.Profile == Ordinary || len(o.lacks) == 0)
}

// refresh has the list of tools be what the ledger offers now. Sessions are told of what changed.
func (s *Server) refresh(ctx context.Context) error {
	turn := s.asked.Add(1)
	all, err := s.cfg.Client.Operations(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if turn < s.answered { // a later question was answered sooner
		return nil
	}
	s.answered = turn
	s.operations = offers(all.Items)
	for name, o := range s.operations {
		if !s.lists(o) {
			continue
		}
		if before, there := s.listed[name]; !there || !reflect.DeepEqual(before, o) {
			s.listed[name] = o
			s.mcp.AddTool(toolOf(name, o), func(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
				return s.call(ctx, r, o)
			})
		}
	}
	for name := range s.listed {
		if o, there := s.operations[name]; !there || !s.lists(o) {
			delete(s.listed, name)
			s.mcp.RemoveTools(name)
		}
	}
	return nil
}

// unlisted finds an operation that has no tool on the list: the caller is told why, by name. Its error says
// that nobody knows now whether there is one.
func (s *Server) unlisted(ctx context.Context, name string) (o offer, found bool, err error) {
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
		s.cfg.Logger.Warn("a tool was called that is not on the list, and the ledger does not say which there are", "tool", name, "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o, known := s.operations[name]
	if _, listed = s.listed[name]; known {
		err = nil
	}
	return o, known && !listed, err
}

// toolOf describes an operation to a model.
func toolOf(name string, o offer) *sdk.Tool {
	text := []string{o.Description}
	if o.Description == "" {
		text[0] = "The operation " + string(o.Name) + "."
	}
	text = append(text, costText(o))
	if len(o.lacks) > 0 {
		text = append(text, "Its contract does not promise: "+strings.Join(o.lacks, "; ")+". If an answer is lost, it may stay unknown what happened.")
	}
	yes, no := true, false
	return &sdk.Tool{Name: name, Description: strings.Join(text, "\n"), InputSchema: inputSchema(&o.Operation), OutputSchema: jsontext.Value(resultSchema),
		Annotations: &sdk.ToolAnnotations{DestructiveHint: &yes, IdempotentHint: true, OpenWorldHint: &yes, ReadOnlyHint: no}}
}

// costText says what an effect costs at most.
func costText(o offer) string {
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
		return "Each call under a new step costs at most: " + strings.Join(bounds, ", ") + "."
	case o.Supports[string(events.GuaranteeFiniteCost)]:
		return "It costs nothing."
	}
	return "Its contract does not say what it costs."
}

// priced adds to the description of each operation what is left of the budget that it is paid from.
func (s *Server) priced(ctx context.Context, r *sdk.ListToolsResult) *sdk.ListToolsResult {
	task, err := s.task(ctx)
	if err != nil {
		s.cfg.Logger.Warn("the tools are listed without what is left of the budget", "task", s.cfg.Task, "err", err)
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
		s.mu.Unlock()
		tool := *t
		tool.Description += "\n" + leftText(&task, units)
		out.Tools[i] = &tool
	}
	return &out
}

// leftText says what a task has left, in the units that an effect costs.
func leftText(t *wire.Task, units []events.Unit) string {
	if t.Closed != nil {
		return "The task is closed: nothing can be asked for any more."
	}
	left := make([]string, len(units))
	for i, u := range units {
		left[i] = string(u) + " " + strconv.FormatInt(t.Budgets[u].Available, 10)
	}
	if len(units) == 0 {
		return "It takes nothing from the budget."
	}
	return "Left of the budget: " + strings.Join(left, ", ") + "."
}

// amounts is "calls 1, usd_cents 500".
func amounts(a events.Amounts) string {
	parts := make([]string, 0, len(a))
	for _, u := range slices.Sorted(maps.Keys(a)) {
		parts = append(parts, string(u)+" "+strconv.FormatInt(a[u], 10))
	}
	return strings.Join(parts, ", ")
}
