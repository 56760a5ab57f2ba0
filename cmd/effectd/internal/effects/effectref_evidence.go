package effects

import (
	"encoding/json/v2"
	"fmt"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// resolveForEvidence is like [cli.EffectRef.ResolveLatest], but reports its choice, because
// evidence can concern any attempt. It refuses a document that an earlier attempt cites: a repeated
// command would otherwise settle or release the attempt that has followed. The document may be nil.
// For the same reason, it refuses to release the key after the service has returned an earlier attempt.
func resolveForEvidence(e *cli.Env, ref *cli.EffectRef, l *client.Client, document events.Raw, releasesKey bool) (events.EffectID, error) {
	all, err := ref.ResolveAll(e.Ctx, l)
	earlier, latest := all[:len(all)-1], all[len(all)-1]
	if err != nil || len(earlier) == 0 {
		return latest, err
	}
	for i := 0; i < len(earlier) && document != nil; i++ {
		x, err := l.Get(e.Ctx, wire.GetRequest{EffectID: earlier[i]})
		switch {
		case err != nil:
			return "", err
		case x.Operation == "":
			err = fmt.Errorf("nothing was recorded, because the evidence may concern the step's earlier attempt %s, which has been collected", x.EffectID)
		case cites(&x, document):
			err = fmt.Errorf("nothing was recorded, because the step's earlier attempt %s already has this source and reference", x.EffectID)
		case releasesKey && x.Returned != nil:
			err = fmt.Errorf("nothing was recorded, because the evidence may concern the step's earlier attempt %s, whose return the service has reported", x.EffectID)
		default:
			continue
		}
		return "", clierr.Hint(err, "only if the evidence concerns the latest attempt, pass its effect ID %s instead of --run-id and --step", latest)
	}
	e.Note("the step has several attempts, and this command concerns the latest, %s; for an earlier one, pass its effect ID", latest)
	return latest, nil
}

// cites reports whether any evidence of x has the source and the reference of a document.
func cites(x *wire.Effect, document events.Raw) bool {
	type citation struct {
		Source    string `json:"source"`
		Reference string `json:"reference"`
	}
	var stated citation
	if json.Unmarshal(document, &stated) != nil || stated.Reference == "" {
		return false // the ledger refuses such a document
	}
	var all []events.Evidence
	if x.Evidence != nil {
		all = append(all, *x.Evidence)
	}
	if x.Completion != nil {
		all = append(all, x.Completion.Evidence)
	}
	for _, c := range x.Corrections {
		all = append(all, c.Evidence)
	}
	for _, c := range x.Contradicted {
		all = append(all, c.Evidence)
	}
	return slices.ContainsFunc(all, func(e events.Evidence) bool {
		recorded := citation{stated.Source, e.Reference}
		_ = json.Unmarshal(e.Named, &recorded) // without the document, the reference decides
		return e.Reference != "" && recorded == stated
	})
}
