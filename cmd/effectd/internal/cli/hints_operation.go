package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ListOperations returns the registered operations, or nil if they cannot be listed.
func ListOperations(ctx context.Context, l *client.Client) []wire.Operation {
	list, err := l.Operations(ctx)
	if err != nil {
		return nil
	}
	return append([]wire.Operation{}, list.Items...)
}

// ExplainOperation returns a note if no registered operation has the name, and "" otherwise.
func (e *Env) ExplainOperation(name events.OperationName, registered []wire.Operation) string {
	if name == "" || registered == nil || slices.ContainsFunc(registered, func(o wire.Operation) bool { return o.Name == name }) {
		return ""
	}
	text := fmt.Sprintf("--operation: there is no operation %s", name)
	switch name {
	case "json", "yaml", "wide", "table", "csv":
		return text + "; -o is short for --operation, and the output formats are --json and, for list, --csv"
	}
	var names []string
	for _, o := range registered {
		names = append(names, string(o.Name))
	}
	const mostNames = 10
	names = slices.Compact(names)
	if len(names) == 0 || len(names) > mostNames {
		return text + "; to list the operations, run: " + e.Suggest(listOperations)
	}
	return text + "; the operations are: " + strings.Join(names, ", ")
}

// NoteUnknownOperation tells the user if a filter names an operation that is not registered.
func (e *Env) NoteUnknownOperation(l *client.Client, name string) {
	if cause := e.ExplainOperation(events.OperationName(name), ListOperations(e.Ctx, l)); cause != "" {
		e.Note("note: %s", Sanitize(cause))
	}
}
