package operation

import (
	"regexp"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events/base/duration"
)

// This file finds plain mistakes. They refuse a new version whatever `because` says, but a registered one
// must still compile.

// refuse records a mistake, or the hazard h.
func (c *compiler) refuse(n *node, h Hazard, danger, safeForm string) {
	d := Doubt{Line: n.line, Column: n.column, Key: n.key, Says: danger, Next: safeForm, Hazard: h}
	if !slices.Contains(c.doubts, d) {
		c.doubts = append(c.doubts, d)
	}
}

func (d Doubt) isMistake() bool { return !d.Warning && d.Hazard == "" }

// refuseMinutes refuses a business key's lifetime such as 6m, whose author may have meant months.
func (c *compiler) refuseMinutes(n *node) {
	if n == nil {
		return
	}
	if message, next := duration.MinutesWarningParts(n.text); message != "" {
		c.refuse(n, "", message+", after which the same action can be done again", next)
	}
}

const variablePattern = `((?:payload|secret|references|precondition)[.\[][^{}]*?|idempotency_key|effect_id|provider_ref)`

var (
	// bareExpressionPattern matches text that is an expression in another template language, such as
	// {payload.a}, {{ payload.a }} or $payload.a. It does not match the result of the escape $${.
	bareExpressionPattern = regexp.MustCompile(`(?:^|[^$])(\{\{? *` + variablePattern + ` *\}\}?)|(\$\(?((?:payload|secret|references)(?:\.\w+)+)\)?)`)
	// placeholderPattern matches a parameter as an API's manual writes it, such as {account}.
	placeholderPattern = regexp.MustCompile(`(?:^|[^$])(\{\{? *(\w+) *\}\}?)`)
	// wholeValuePattern matches a name that is a whole value of a template, such as a segment of a URL's path.
	wholeValuePattern = regexp.MustCompile(`(?:^|[/= ])([$:<]?)((?:payload\.|secret\.)?\w+)(>?)(?:\.json)?(?:$|[/?&])`)
	// substitutionPattern matches ${payload.a}, which only a template expands.
	substitutionPattern = regexp.MustCompile(`\$\{ *` + variablePattern + ` *\}`)
)

const isLiteralText = " is literal text, so it is the same for every effect"

// findBareExpression returns the part of a literal text that looks like an expression, and that expression.
func findBareExpression(literal string) (text, expression string) {
	if m := bareExpressionPattern.FindStringSubmatch(literal); m != nil {
		return m[1] + m[3], m[2] + m[4]
	}
	return "", ""
}

var identityVariables = []string{"idempotency_key", "effect_id", "provider_ref"}

// isVariable reports whether a text is exactly the name of a variable, of a secret, or of a field that the schema declares.
func isVariable(text string, schema *node) bool {
	root, name, _ := strings.Cut(text, ".")
	return slices.Contains(identityVariables, text) || root == "payload" && schema.get("properties").get(name) != nil ||
		root == "secret" && secretNamePattern.MatchString(name) && name == strings.ToUpper(name)
}

// selectorPattern matches the members and parameters whose value is the name of a field, as in {"dedupe_by": "idempotency_key"}.
var selectorPattern = regexp.MustCompile(`(?i)(by|fields?|select|sort|type)$`)

// isDataValue reports whether e is the value of a member in a map literal, and that member does not select a field.
func isDataValue(e ast.NavigableExpr) bool {
	parent, ok := e.Parent()
	return ok && slices.ContainsFunc(parent.AsMap().Entries(), func(m ast.EntryExpr) bool {
		name, _ := m.AsMapEntry().Key().AsLiteral().(types.String)
		return m.AsMapEntry().Value().ID() == e.ID() && !selectorPattern.MatchString(string(name))
	})
}

// refuseBareExpression refuses a template whose literal text looks like an expression.
func (c *compiler) refuseBareExpression(n *node, literal string) {
	text, expression := findBareExpression(literal)
	for _, m := range placeholderPattern.FindAllStringSubmatch(literal, -1) {
		if c.inputSchema.get("properties").get(m[2]) != nil {
			text, expression = m[1], "payload."+m[2]
		}
	}
	// The separators are doubled, because two matches cannot share one.
	for _, m := range wholeValuePattern.FindAllStringSubmatch(strings.ReplaceAll(literal, "/", "//"), -1) {
		isMarked, name := m[1] != "", m[2]
		parameter, _, isParameter := strings.Cut(literal, "="+name)
		isOnlyValue := isParameter && !selectorPattern.MatchString(parameter) && !strings.Contains(n.text, "${")
		looksLikeVariable := isMarked || isOnlyValue || name == n.text || strings.Contains(name, ".")
		switch {
		case isMarked && c.inputSchema.get("properties").get(name) != nil:
			text, expression = m[1]+name+m[3], "payload."+name
		case isVariable(name, c.inputSchema) && looksLikeVariable:
			text, expression = m[1]+name+m[3], name
		}
	}
	if text != "" {
		c.refuse(n, "", text+isLiteralText, "to insert the value, write ${"+expression+"}")
	}
}

// checkLiteralText refuses what looks like an expression in a program's argument, or in a string inside an
// expression, as in '{"to": "${payload.to}"}'.
func (x *examiner) checkLiteralText() {
	for _, list := range []string{"adapter.argv", "adapter.command"} {
		if n := x.find(list); n != nil {
			for _, item := range n.items {
				if text, _ := findBareExpression(item.text); text != "" {
					x.add(item.key, text+isLiteralText, "remove it, and let the program read the value from its input", false)
				}
			}
		}
	}
	keys := []string{"adapter.content", "reconcile.query.next"}
	for _, request := range []string{"adapter", "reconcile.query", "preview.query"} {
		keys = append(keys, request+".body", request+".params")
	}
	for _, r := range x.allRules() {
		keys = append(keys, r.name+".when", r.name+".provider_ref")
	}
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		n := x.find(key)
		if n == nil || !strings.ContainsAny(n.text, "{$") {
			continue
		}
		tree := parseExpression(n)
		if tree == nil {
			continue
		}
		reads := &program{uses: findVariableUses(tree)}
		for _, e := range ast.MatchDescendants(ast.NavigateAST(tree), ast.KindMatcher(ast.LiteralKind)) {
			literal, _ := e.AsLiteral().(types.String)
			text, expression := findBareExpression(string(literal))
			if m := substitutionPattern.FindStringSubmatch(string(literal)); m != nil {
				text, expression = m[0], m[1]
			}
			// A search may name a field beside its value, as in {"field": "effect_id", "value": effect_id}.
			name := string(literal)
			if isDataValue(e) && isVariable(name, x.root.get("input")) && !reads.readsPath(strings.Split(name, ".")...) {
				text, expression = `"`+name+`"`, name
			}
			if text != "" {
				x.add(key, text+isLiteralText, "in an expression, write "+expression+" without quotes and braces, and join strings with +", false)
				break
			}
		}
	}
}
