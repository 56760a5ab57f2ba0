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
	// maxListed is the number of effects that effect_status reports in its list.
	maxListed = 50
	// maxListPages limits how far effect_status searches for steps among the reads of a run.
	maxListPages = 100
)

// steps lists the latest steps of the run, each by its latest attempt.
func (s *Server) steps(ctx context.Context) (*sdk.CallToolResult, error) {
	effects, more, err := s.latestSteps(ctx)
	if err != nil {
		return readFailure(err)
	}
	list := Result{Steps: []Result{}, Next: "To continue a step, use its name. For its details, call effect_status with that name."}
	lines := []string{"The latest steps of this run, newest first:"}
	seen := map[events.CausalID]bool{}
	for i := range effects {
		x := &effects[i]
		if x.Result = nil; seen[stepOf(x)] {
			continue
		}
		seen[stepOf(x)] = true
		r := describe(x)
		list.Steps, lines = append(list.Steps, r), append(lines, fmt.Sprintf("- step %q: %s", r.Step, r.summary))
	}
	switch {
	case more:
		lines = append(lines, "There may be older steps, which are not listed.")
	case len(list.Steps) == 0:
		lines = []string{"The ledger lists no steps for this run."}
	}
	list.summary = strings.Join(lines, "\n")
	return list.toolResult()
}

// latestSteps returns the newest effects of the run. It omits reads, which have no step that the
// agent named, and which would otherwise push the steps that must not be repeated off the list.
func (s *Server) latestSteps(ctx context.Context) (effects []wire.Effect, more bool, err error) {
	cursor := ""
	for range maxListPages {
		page, err := s.listEffects(ctx, s.cfg.Run, cursor)
		if err != nil && cursor == "" {
			return nil, false, err
		}
		if err != nil {
			break
		}
		for _, x := range page.Items {
			switch {
			case strings.HasPrefix(string(x.CausalID), readPrefix) && s.contractOf(ctx, &x).ReadOnly:
			case len(effects) == maxListed:
				return effects, true, nil
			default:
				effects = append(effects, x)
			}
		}
		if cursor = page.Cursor; cursor == "" || len(effects) == maxListed {
			break
		}
	}
	return effects, cursor != "", nil
}

// listEffects returns a page of the principal's effects, newest first, in one run or, if run is
// empty, in all.
func (s *Server) listEffects(ctx context.Context, run events.RunID, cursor string) (wire.List[wire.Effect], error) {
	return s.cfg.Client.List(ctx, wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: run}, Limit: maxListed, Cursor: cursor})
}

// warnOfNewRun logs a warning if the server starts a new default run for a principal who has used
// another run. A step that was finished in that run would be done again in the new one.
func (s *Server) warnOfNewRun(ctx context.Context) error {
	own, err := s.listEffects(ctx, s.cfg.Run, "")
	if err != nil || len(own.Items) > 0 {
		return err
	}
	all, err := s.listEffects(ctx, "", "")
	if others := all.Items; len(others) > 0 && others[0].RunID != s.cfg.Run && s.cfg.Run == RunOf(others[0].Principal, s.cfg.Task) {
		s.cfg.Logger.Warn("starting a new run: steps that were finished in an earlier run would be done again; "+
			"to continue that run, restart with --run-id", "run", s.cfg.Run, "earlier_run", others[0].RunID)
	}
	return err
}
