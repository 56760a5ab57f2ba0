package operation

import (
	"fmt"
	"slices"
	"strings"

	"cel.dev/cel-go/common/types"
)

// parseParams parses `adapter.params`, a map that is form-encoded into the URL's query string.
// Using a map makes it possible to omit a parameter, which a URL template cannot do. The parameters
// cannot contain secrets. From format 9, they can contain the hidden fields of a protected payload,
// because exposing a field would put it in the log (invariant O4).
func (c *compiler) parseParams(r *request, n *node, l *exprCompiler, contract *Contract) {
	r.params = c.compileExpression(n, l, contentVars, types.MapKind)
	if r.params == nil {
		return
	}
	if c.format < 9 || contract.Payload != PayloadProtected {
		c.checkExposed(n, r.params, contract.Exposes)
	}
	c.checkForm(&request{body: r.params, repeatLists: r.repeatLists}, n, l, contentVars)
}

// checkExposed reports an error for each payload field that the expression uses but the contract
// does not expose (invariant O4).
func (c *compiler) checkExposed(n *node, p *program, exposes []string) {
	if p.usesWholePayload {
		c.errorf(n, "cannot use the whole payload here; refer to individual fields, such as payload.account")
	}
	for _, name := range p.fields {
		if !slices.Contains(exposes, name) {
			c.errorf(n, "payload.%s is used here, so it must be listed in \"exposes\", which keeps its value in the log for good; "+
				"if it must stay hidden, use another field here", name)
		}
	}
}

// appendParams adds the request's parameters to a rendered URL.
func (r *request) appendParams(url string, v *scope) (string, error) {
	query, err := (&request{body: r.params, encoding: encodingForm, repeatLists: r.repeatLists}).renderBody(v)
	switch {
	case err != nil || len(query) == 0:
		return url, err
	case len(url)+len(query) >= maxRenderedBytes:
		return "", fmt.Errorf("the URL is longer than %d bytes", maxRenderedBytes)
	case strings.Contains(url, "?"):
		return url + "&" + string(query), nil
	}
	return url + "?" + string(query), nil
}
