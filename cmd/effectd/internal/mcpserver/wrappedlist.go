package mcpserver

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
)

// WrappedRunOf is like [RunOf] for the tools of one wrapped server, so that two servers never share
// a step.
func WrappedRunOf(p events.Principal, task events.TaskID, server string) events.RunID {
	return RunOf(p, task) + "-" + events.RunID(server)
}

// findFreeName prefixes one of effectd's own names until the wrapped server does not use it.
func findFreeName(name string, isTaken func(string) bool) string {
	for isTaken(name) {
		name = "effectd_" + name
	}
	return name
}

// indexByWrappedName returns the catalog under the names that the tools have on their own server.
// If two operations call the same tool, one that is not retired wins, and then the first by name.
func indexByWrappedName(catalog map[string]catalogEntry) map[string]catalogEntry {
	out := map[string]catalogEntry{}
	for _, name := range slices.Sorted(maps.Keys(catalog)) {
		o := catalog[name]
		if o.Wrapped == nil {
			continue
		}
		if other, taken := out[o.Wrapped.Tool]; taken && (o.Retired || !other.Retired) {
			continue
		}
		o.stepArgument = findFreeName("step", func(name string) bool { return declaresArgument(o.Input, name) })
		out[o.Wrapped.Tool] = o
	}
	return out
}

// declaresArgument reports whether a schema, or a schema that it combines, names the argument.
func declaresArgument(schema jsontext.Value, name string) bool {
	var s struct {
		Properties map[string]jsontext.Value `json:"properties"`
		Required   []string                  `json:"required"`
		AllOf      []jsontext.Value          `json:"allOf"`
		AnyOf      []jsontext.Value          `json:"anyOf"`
		OneOf      []jsontext.Value          `json:"oneOf"`
	}
	if json.Unmarshal(schema, &s) != nil {
		return false
	}
	return s.Properties[name] != nil || slices.Contains(s.Required, name) ||
		slices.ContainsFunc(slices.Concat(s.AllOf, s.AnyOf, s.OneOf), func(part jsontext.Value) bool { return declaresArgument(part, name) })
}

// newWrappedDefinition returns a wrapped tool's definition as its server lists it, except that a
// write also takes a step. A write declares no output schema, because clients reject a result that
// lacks the declared structure, and a call that waits for approval has no such result yet.
func newWrappedDefinition(name string, o catalogEntry) *sdk.Tool {
	var members map[string]jsontext.Value
	_ = json.Unmarshal([]byte(o.Wrapped.Definition), &members) // every member is optional
	tool := &sdk.Tool{Name: name, Description: o.Description, InputSchema: newWrappedInputSchema(members["inputSchema"], o)}
	if json.Unmarshal(members["title"], &tool.Title) != nil {
		tool.Title = ""
	}
	if json.Unmarshal(members["annotations"], &tool.Annotations) != nil {
		tool.Annotations = nil
	}
	if tool.Annotations == nil && o.ReadOnly {
		tool.Annotations = &sdk.ToolAnnotations{}
	}
	if tool.Annotations != nil {
		tool.Annotations.ReadOnlyHint = o.ReadOnly // the owner's statement replaces the server's hint
	}
	if schema := members["outputSchema"]; o.ReadOnly && schema.Kind() == '{' {
		tool.OutputSchema = schema
	}
	return tool
}

// newWrappedInputSchema returns the tool's own input schema, with the step added for a write.
func newWrappedInputSchema(original jsontext.Value, o catalogEntry) map[string]jsontext.Value {
	var schema map[string]jsontext.Value
	// The SDK rejects some uses of x-mcp-header, and a reference to the root would require the step
	// in nested values too. The contract's schema has neither.
	if json.Unmarshal(original, &schema) != nil || schema == nil || schema["$ref"] != nil ||
		bytes.Contains(original, []byte(`"x-mcp-header"`)) || bytes.Contains(original, []byte(`"$ref":"#"`)) {
		var contract any
		_ = json.Unmarshal(o.Input, &contract) // without a schema, the ledger still validates the call
		schema = map[string]jsontext.Value{}
		for keyword, value := range makePortableSchema(contract).(object) {
			schema[keyword], _ = json.Marshal(value, json.Deterministic(true))
		}
	}
	schema["type"] = jsontext.Value(`"object"`)
	if !o.ReadOnly {
		step := `"` + o.stepArgument + `"`
		schema["properties"] = appendJSON(schema["properties"], "{}", step+`:{"type":"string","description":"`+wrappedStepDescription+`"}`)
		schema["required"] = appendJSON(schema["required"], "[]", step)
	}
	return schema
}

// wrappedStepDescription is short, because it is repeated for every write.
const wrappedStepDescription = "New name per action; reuse to repeat"

// appendJSON appends an item to a JSON object or array, and keeps the order of the others. `empty`
// is the value to start from if the container is missing or of another kind.
func appendJSON(container jsontext.Value, empty, item string) jsontext.Value {
	text := string(container)
	if container.Kind() != jsontext.Value(empty).Kind() {
		text = empty
	}
	text = strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), empty[1:]))
	if len(text) > 1 {
		text += ","
	}
	return jsontext.Value(text + item + empty[1:])
}

// wrappedInstructions follows the instructions of a wrapped server that has writes.
const wrappedInstructions = `Tools that change something take a step: a name of your choice for one action. Give each new action a name ` +
	`that was never used before. A call with the same step and arguments is never performed twice, and returns the step's current result. ` +
	`Only a person can approve a call, outside of this conversation.`

// addWrappedInstructions is middleware that gives clients the wrapped server's instructions.
func (s *Server) addWrappedInstructions(next sdk.MethodHandler) sdk.MethodHandler {
	return func(ctx context.Context, method string, r sdk.Request) (sdk.Result, error) {
		result, err := next(ctx, method, r)
		if err != nil || s.cfg.Wrapped == "" {
			return result, err
		}
		switch result := result.(type) {
		case *sdk.InitializeResult:
			result.Instructions = s.loadWrappedInstructions(ctx)
		case *sdk.DiscoverResult:
			result.Instructions = s.loadWrappedInstructions(ctx)
		}
		return result, nil
	}
}

func (s *Server) loadWrappedInstructions(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, AnswerWithin/2)
	defer cancel()
	if err := s.refresh(ctx); err != nil {
		s.cfg.Logger.Warn("cannot refresh the server's instructions; serving the cached ones", "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	text, hasWrites := "", len(s.operations) == 0
	for _, name := range slices.Sorted(maps.Keys(s.operations)) {
		if o := s.operations[name]; !o.Retired {
			hasWrites = hasWrites || !o.ReadOnly
			if text == "" {
				text = o.Wrapped.Instructions
			}
		}
	}
	switch {
	case !hasWrites:
		return text
	case text == "":
		return wrappedInstructions
	}
	return text + "\n\n" + wrappedInstructions
}
