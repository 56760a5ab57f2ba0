package operation

import (
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/events/base/duration"
)

// warn records a warning about a setting that is valid but probably does not do what the author
// expects.
func (c *compiler) warn(n *node, message, next string) {
	c.warnings = append(c.warnings, Doubt{Line: n.line, Column: n.column, Key: n.key, Says: message, Next: next, Warning: true})
}

// Warnings returns the warnings to show when the file is loaded, in source order. Warnings do not
// prevent loading, and are also reported by [Examine].
func (c *Contract) Warnings() []Fault { return c.toFaults(c.warnings) }

func (c *Contract) toFaults(warnings []Doubt) []Fault {
	report := compiler{file: c.File}
	for _, w := range warnings {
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

// warnAboutMinutes warns about a duration such as 6m, whose author may have meant months.
func (c *compiler) warnAboutMinutes(n *node) {
	if n == nil {
		return
	}
	if message, next := duration.MinutesWarningParts(n.text); message != "" {
		c.warn(n, message, next)
	}
}

// bareExpressionPattern matches text that is an expression in another template language, such as
// {payload.a}, {{ payload.a }} or $payload.a. It does not match the result of the escape $${.
var bareExpressionPattern = regexp.MustCompile(`(?:^|[^$])(\{\{? *((?:payload|secret|references|precondition)[.\[][^{}]*?|idempotency_key|effect_id|provider_ref) *\}\}?)` +
	`|(\$\(?((?:payload|secret|references)(?:\.\w+)+)\)?)`)

// warnAboutBareExpression warns if the literal text of a template looks like an expression.
func (c *compiler) warnAboutBareExpression(n *node, literal string) {
	m := bareExpressionPattern.FindStringSubmatch(literal)
	if m == nil {
		return
	}
	message := m[1] + m[3] + " is literal text, so it is the same for every effect"
	if !slices.ContainsFunc(c.warnings, func(d Doubt) bool { return d.Key == n.key && d.Says == message }) {
		c.warn(n, message, "to insert the value, write ${"+m[2]+m[4]+"}")
	}
}
