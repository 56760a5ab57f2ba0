package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// responseCmd shows the service's response to an effect's request.
type responseCmd struct {
	target
	effectRef
}

// Run implements the command.
func (c *responseCmd) Run(e *env) error {
	err := c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		ref := c.getRequest()
		r, err := l.Response(ctx, wire.ResponseRequest{
			EffectID: ref.EffectID, RunID: ref.RunID, CausalID: ref.CausalID,
			IntentSHA256: ref.IntentSHA256, IdempotencyKey: ref.IdempotencyKey,
		})
		if err == nil {
			e.show(r, func(p *page) { printResponse(p, &r) })
		}
		return err
	})
	if errors.Is(err, client.ErrDenied) {
		return clierr.Hint(err, "run this command as an operator; if an earlier version generated the NATS server's "+
			"configuration, regenerate and reload the configuration: effectd nats-config")
	}
	return err
}

// printResponse prints the status, headers and body. Control characters are escaped, so the exact
// body is available only with --json.
func printResponse(p *page, r *wire.Response) {
	p.field("effect", string(r.EffectID))
	p.field("status", number(r.Status))
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		p.field("header", name+": "+r.Headers[name])
	}
	p.field("encoding", r.Encoding)
	if r.Truncated {
		p.field("truncated", "yes: only the beginning of the body was stored")
	}
	if r.Body != "" {
		p.line("")
	}
	for line := range strings.Lines(r.Body) {
		p.line(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
	}
}
