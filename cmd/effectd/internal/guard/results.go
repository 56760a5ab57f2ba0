package guard

import "slices"

// A session keeps its latest results, within these limits, for repeats of their steps.
const (
	maxResults     = 256
	maxResultBytes = 1 << 20
)

type recentResult struct {
	step  string
	reply reply
	size  int
}

func (g *guard) keepResult(step string, r reply) {
	size := len(r.response.get("result"))
	if size > maxResultBytes {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.results, g.resultBytes = append(g.results, recentResult{step, r, size}), g.resultBytes+size
	for len(g.results) > maxResults || g.resultBytes > maxResultBytes {
		g.resultBytes -= g.results[0].size
		g.results = slices.Delete(g.results, 0, 1)
	}
}

// addResult adds the step's result to the guard's own reply, if the session still has it.
func (g *guard) addResult(r reply, step string) reply {
	g.mu.Lock()
	defer g.mu.Unlock()
	if i := slices.IndexFunc(g.results, func(kept recentResult) bool { return kept.step == step }); i >= 0 {
		earlier := g.results[i].reply
		r.quoted, r.delivery = contentOf(earlier.response.child("result")), earlier.delivery
	}
	if len(r.quoted) > 0 {
		r.text += " The earlier result follows."
	}
	return r
}
