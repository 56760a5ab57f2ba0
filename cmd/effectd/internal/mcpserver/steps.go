package mcpserver

import (
	"context"
	"fmt"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxListedEffects is the maximum number of effects that effect_status lists.
	maxListedEffects = 50
	// maxListPages is the maximum number of pages that the `effect_status` tool reads. It may need
	// several pages because it skips the effects of `read_only` operations.
	maxListPages = 100
)

// listSteps lists the run's most recent steps, showing the latest attempt of each.
func (s *Server) listSteps(ctx context.Context) (*sdk.CallToolResult, error) {
	effects, more, err := s.fetchLatestSteps(ctx)
	if err != nil {
		return newReadFailureResult(err)
	}
	list := Result{Steps: []Result{}, Next: "To continue a step, reuse its name. For details about a step, pass " +
		"its name to effect_status."}
	lines := []string{"The latest steps of this run, newest first:"}
	seen := map[events.CausalID]bool{}
	for i := range effects {
		x := &effects[i]
		x.Result = nil
		if seen[events.CausalID(display.OriginalCausalID(x))] {
			continue
		}
		seen[events.CausalID(display.OriginalCausalID(x))] = true
		r := describeEffect(x)
		list.Steps, lines = append(list.Steps, r), append(lines, fmt.Sprintf("- step %q: %s", r.Step, r.summary))
	}
	switch {
	case more:
		lines = append(lines, "Older steps may have been omitted from this list.")
	case len(list.Steps) == 0:
		lines = []string{"The ledger does not list any steps for this run."}
	}
	list.summary = strings.Join(lines, "\n")
	return list.toToolResult()
}

// fetchLatestSteps returns the run's most recent effects. It omits the effects of `read_only`
// operations, because their step names were not chosen by the agent, and because they would crowd
// out the steps that must not be repeated.
func (s *Server) fetchLatestSteps(ctx context.Context) (effects []wire.Effect, more bool, err error) {
	request := wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: s.cfg.Run}, Limit: maxListedEffects}
	if s.cfg.RunPrefix != "" {
		request.RunID, request.Search = "", s.cfg.RunPrefix
	}
	for range maxListPages {
		page, err := s.cfg.Client.List(ctx, request)
		if err != nil && request.Cursor == "" {
			return nil, false, err
		}
		if err != nil {
			return effects, true, nil //nolint:nilerr // the list is reported as incomplete
		}
		for _, x := range page.Items {
			switch {
			case s.cfg.RunPrefix != "" && !s.isOwnEffect(&x):
			case strings.HasPrefix(string(x.CausalID), readStepPrefix) && s.lookUpContract(ctx, &x).ReadOnly:
			case len(effects) == maxListedEffects:
				return effects, true, nil
			default:
				effects = append(effects, x)
			}
		}
		request.Cursor = page.Cursor
		if page.Cursor == "" || len(effects) == maxListedEffects {
			break
		}
	}
	return effects, request.Cursor != "", nil
}

// warnIfNewRun logs a warning if the server begins a default run, although the principal's latest effect
// is in a run with another kind of name. Only the user knows whether that was the same agent's work.
func (s *Server) warnIfNewRun(ctx context.Context) error {
	if s.cfg.RunPrefix == "" {
		return nil
	}
	own, err := s.cfg.Client.List(ctx, wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: s.cfg.Run}, Limit: 1})
	if err != nil || len(own.Items) > 0 {
		return err
	}
	all, err := s.cfg.Client.List(ctx, wire.ListRequest{Limit: 1})
	if len(all.Items) > 0 && !s.isOwnEffect(&all.Items[0]) {
		s.cfg.Logger.Warn("starting a new run, which shares its steps only with default runs. "+
			"If this agent has used the earlier run, restart with that --run-id", "run", s.cfg.Run, "earlier_run", all.Items[0].RunID)
	}
	return err
}
