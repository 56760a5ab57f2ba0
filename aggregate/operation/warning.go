package operation

import (
	"slices"
	"strings"
)

// warn records a warning about a setting that is valid but probably does not do what the author
// expects.
func (c *compiler) warn(n *node, message, next string) {
	c.doubts = append(c.doubts, Doubt{Line: n.line, Column: n.column, Key: n.key, Says: message, Next: next, Warning: true})
}

// Warnings returns the warnings to show when the file is loaded, in source order. Warnings do not
// prevent loading, and are also reported by [Examine].
func (c *Contract) Warnings() []Fault {
	return c.toFaults(slices.DeleteFunc(slices.Clone(c.doubts), func(d Doubt) bool { return !d.Warning }))
}

func (c *Contract) toFaults(doubts []Doubt) []Fault {
	report := compiler{file: c.File}
	for _, w := range doubts {
		report.errorAt(w.Line, w.Column, w.Key, "%s; %s", w.Says, w.Next)
	}
	report.sortFaults()
	return report.faults
}

// warnAboutUnusedSecrets warns about secrets that are declared but never used.
func (c *compiler) warnAboutUnusedSecrets(out *Contract, n *node) {
	unused := slices.DeleteFunc(slices.Clone(out.OutgoingSecrets()), out.isPassedToService)
	names := strings.Join(unused, ", ")
	switch {
	case len(unused) == 0:
	case out.Kind == KindExec, out.MCP != nil && out.MCP.Command != nil:
		c.warn(n, "the program does not receive these secrets: "+names, "set \"adapter.secrets_in\" to \"env\" to pass secrets as environment variables")
	case out.Kind == KindHTTP, out.Kind == KindMCP:
		c.warn(n, "these secrets are not used by any request: "+names, "use the secret in \"auth\", \"tls\", a header or the body, or remove it from \"secrets\"")
	default:
		c.warn(n, "the "+out.Kind+" adapter does not use secrets, and no query uses "+names, "remove the secret from \"secrets\"")
	}
}
