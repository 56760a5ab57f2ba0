package probe

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/effectd/effectd/events"
)

func (p *prober) checkStalePrecondition() (Verdict, string) {
	in, hasCurrent := WithNewKey(p.Input), p.Input.Precondition != nil
	if hasCurrent {
		in.Precondition = alterJSONValues(in.Precondition)
	} else {
		in.Precondition = p.fakePrecondition()
	}
	if bytes.Equal(in.Precondition, p.Input.Precondition) || p.Contract.CheckPrecondition(in.Precondition) != nil {
		return CannotBeTold, "cannot generate a stale precondition for this test; use --precondition to pass a string or " +
			"number that the service checks"
	}
	stale := p.send(in)
	switch {
	case stale.succeeded():
		return DoesNotHold, fmt.Sprintf("a request with a stale precondition (%s) %s", in.Precondition, stale)
	case !stale.isRefused():
		return CannotBeTold, fmt.Sprintf("a request with a stale precondition %s", stale)
	case hasCurrent && p.first().succeeded():
		return Holds, fmt.Sprintf("a request with a stale precondition was refused with status %d, and a request with the "+
			"current precondition succeeded", stale.response.Status)
	case hasCurrent:
		return CannotBeTold, fmt.Sprintf("a request with a stale precondition was refused, but a request with the current "+
			"precondition (from --precondition) %s", p.first())
	case stale.response.Status == http.StatusPreconditionFailed:
		// Status 412 proves that the precondition caused the refusal, so no control request is
		// needed.
		return Holds, "a request with a stale precondition was refused with status 412"
	}
	return CannotBeTold, fmt.Sprintf("a request with a stale precondition was refused with status %d, but possibly for another reason; pass "+
		"the current precondition with --precondition",
		stale.response.Status)
}

// fakePrecondition returns a made-up precondition whose value looks like a digest or an HTTP entity
// tag.
func (p *prober) fakePrecondition() events.Raw {
	filler := strings.Repeat("0123456789", 4)
	if strings.EqualFold(p.Contract.Precondition.Header, "If-Match") {
		filler = `"` + filler[:32] + `"`
	}
	return p.Contract.SamplePrecondition(filler)
}

// alterJSONValues alters every string and number in a JSON document.
func alterJSONValues(raw events.Raw) events.Raw {
	var walk func(v any) any
	walk = func(v any) any {
		switch v := v.(type) {
		case string:
			return alterString(v)
		case float64:
			return math.Abs(v - 1)
		case []any:
			for i := range v {
				v[i] = walk(v[i])
			}
		case map[string]any:
			for name := range v {
				v[name] = walk(v[name])
			}
		}
		return v
	}
	var document any
	if json.Unmarshal(raw, &document) != nil {
		return raw
	}
	altered, err := json.Marshal(walk(document), json.Deterministic(true))
	if err != nil {
		return raw
	}
	return altered
}

// alterString changes one character of s while preserving its format. It decrements the last
// nonzero digit, if there is one, so that a version or timestamp becomes an earlier one.
func alterString(s string) string {
	replace := func(i int, c byte) string { return s[:i] + string(c) + s[i+1:] }
	if i := strings.LastIndexAny(s, "123456789"); i >= 0 {
		return replace(i, s[i]-1)
	}
	if i := strings.LastIndexFunc(s, func(r rune) bool { return r == '0' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' }); i >= 0 {
		return replace(i, '1')
	}
	return s
}
