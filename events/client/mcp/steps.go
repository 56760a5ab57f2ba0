package mcp

import (
	"context"
	"fmt"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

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
		if seen[baseStepName(x)] {
			continue
		}
		seen[baseStepName(x)] = true
		r := describeEffect(x)
		if s.cfg.Wrapped != "" {
			r.dropReplacement()
		}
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
	cursor := ""
	for range maxListPages {
		page, err := s.listEffects(ctx, s.cfg.Run, cursor)
		if err != nil && cursor == "" {
			return nil, false, err
		}
		if err != nil {
			return effects, true, nil //nolint:nilerr // the list is reported as incomplete
		}
		for _, x := range page.Items {
			switch {
			case strings.HasPrefix(string(x.CausalID), readStepPrefix) && s.lookUpContract(ctx, &x).ReadOnly:
			case len(effects) == maxListedEffects:
				return effects, true, nil
			default:
				effects = append(effects, x)
			}
		}
		cursor = page.Cursor
		if cursor == "" || len(effects) == maxListedEffects {
			break
		}
	}
	return effects, cursor != "", nil
}

// listEffects returns a page of the principal's effects in the given run, newest first. If `run` is
// empty, it lists effects from all runs.
func (s *Server) listEffects(ctx context.Context, run events.RunID, cursor string) (wire.List[wire.Effect], error) {
	return s.cfg.Client.List(ctx, wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: run}, Limit: maxListedEffects, Cursor: cursor})
}

// warnIfNewRun logs a warning if the server is starting a new run under the default run ID, even
// though the principal has used a different run before. In that case, a step that finished in the
// earlier run would be performed again if it were submitted in the new run.
func (s *Server) warnIfNewRun(ctx context.Context) error {
	own, err := s.listEffects(ctx, s.cfg.Run, "")
	if err != nil || len(own.Items) > 0 {
		return err
	}
	all, err := s.listEffects(ctx, "", "")
	if others := all.Items; len(others) > 0 && others[0].RunID != s.cfg.Run && s.cfg.Run == RunOf(others[0].Principal, s.cfg.Task) {
		s.cfg.Logger.Warn("starting a new run; any step that finished in an earlier run will be done again if it is resubmitted. "+
			"To continue the earlier run instead, restart with --run-id", "run", s.cfg.Run, "earlier_run", others[0].RunID)
	}
	return err
}
