package operation

import (
	"regexp"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// This file decides whether the failure that a query's rule reports rests on the service's record of the
// action, or on the lack of one (invariant O13). The outcome that the rule names makes no difference: `failed`
// on an empty list frees a slow payment's step just as `no_effect` does.

// markRecord sets [Verdict.NoRecord] and [Verdict.Unidentified] in the verdict that r has given in v.
//
// A record is identified by a `provider_ref` from the body, or by a condition that holds only for this effect.
// Either alone can be deceived, because services echo the key and give each response an ID.
func (r *rule) markRecord(verdict *Verdict, v *scope) {
	if r.kind != ruleQuery || !verdict.isFailure() {
		return
	}
	isDecline := v.response.Status == 402 && verdict.Outcome == events.OutcomeFailed
	isError := !v.response.isSuccess() && !isDecline
	byReference, byComparison := r.hasReferenceFromBody(v), identifiesEffect(r.when)
	switch {
	case isError, r.testsOnlyForLack, byComparison && r.holdsForAnotherEffect(v):
		verdict.NoRecord = true
	case byReference && byComparison:
	case r.readsOnlyEmptyLists(v):
		verdict.NoRecord = true
	case !byReference && !byComparison: // a job is known to have had a record
		verdict.NoRecord, verdict.Unidentified = !v.IsAboutJob, true
	}
}

// hasReferenceFromBody reports whether r has a `provider_ref` that an empty body would not give.
func (r *rule) hasReferenceFromBody(v *scope) bool {
	if r.providerRef == nil {
		return false
	}
	actual, blank := *v, *v
	blank.response = &responseVars{Response: Response{Status: v.response.Status, Headers: v.response.Headers, Body: []byte("{}")}}
	reference, err := r.providerRef.eval(&actual)
	fallback, fallbackErr := r.providerRef.eval(&blank)
	return err == nil && (fallbackErr != nil || reference.Equal(fallback) != types.True)
}

// readsOnlyEmptyLists reports whether r's condition reads a list of the response, and none that has an item.
func (r *rule) readsOnlyEmptyLists(v *scope) (hasEmptyList bool) {
	for _, use := range r.when.uses {
		if !isBodyPath(use.path) {
			continue
		}
		items, isList, _ := v.response.findList(use.path)
		if len(items) > 0 {
			return false
		}
		hasEmptyList = hasEmptyList || isList
	}
	return hasEmptyList
}

// holdsForAnotherEffect reports whether r's condition is also true for an effect that was never sent, as in
// `!response.json.data.exists(p, p.key == idempotency_key)`. It is if the evaluation exceeds a limit.
func (r *rule) holdsForAnotherEffect(v *scope) bool {
	const neverSent = "an effect that was never sent"
	other := *v
	other.IdempotencyKey, other.EffectID, other.ProviderRef = neverSent, neverSent, neverSent
	match, err := r.when.eval(&other)
	return other.abort.cause != "" || err == nil && match == types.True
}

// testsOnlyForLack reports whether a condition tests that something is missing, as in `response.json.total == 0`,
// and compares nothing else with a word such as "declined".
func testsOnlyForLack(when *node) bool {
	tree := parseExpression(when)
	if tree == nil {
		return false
	}
	hasLack, hasWord := false, false
	var walk func(ast.NavigableExpr)
	walk = func(e ast.NavigableExpr) {
		switch {
		case isTestForLack(e):
			hasLack = true
		case slices.ContainsFunc(comparedValues(e), isStringLiteral):
			hasWord = true
		default:
			for _, child := range e.Children() {
				walk(child)
			}
		}
	}
	walk(ast.NavigateAST(tree))
	return hasLack && !hasWord
}

func isTestForLack(e ast.Expr) bool {
	switch call := e.AsCall(); call.FunctionName() {
	case operators.LogicalNot:
		negated := call.Args()[0]
		return isPresenceTest(negated) || negated.Kind() == ast.ComprehensionKind || negated.AsCall().FunctionName() == "hasValue"
	case operators.Less:
		return call.Args()[1].AsLiteral() == types.IntOne
	case operators.LessEquals:
		return call.Args()[1].AsLiteral() == types.IntZero
	}
	values := comparedValues(e)
	readsSentStatus := slices.ContainsFunc(values, func(v ast.Expr) bool { return v.Kind() == ast.IdentKind && identName(v) == "sent_status" })
	return !readsSentStatus && slices.ContainsFunc(values, meansNothing)
}

// comparedValues returns the operands of `==`, or the items of the list after `in`.
func comparedValues(e ast.Expr) []ast.Expr {
	switch call := e.AsCall(); call.FunctionName() {
	case operators.Equals:
		return call.Args()
	case operators.In:
		return call.Args()[1].AsList().Elements()
	}
	return nil
}

var wordForNothing = regexp.MustCompile(`(?i)^(|0|none|unknown|absent|(resource_)?missing|not[ _-]?found)$`)

func meansNothing(e ast.Expr) bool {
	if word, isString := e.AsLiteral().(types.String); isString {
		return wordForNothing.MatchString(string(word))
	}
	isEmptyList, isEmptyMap := e.Kind() == ast.ListKind && e.AsList().Size() == 0, e.Kind() == ast.MapKind && e.AsMap().Size() == 0
	return isEmptyList || isEmptyMap || e.AsLiteral() == types.NullValue || e.AsLiteral() == types.IntZero
}

func isStringLiteral(e ast.Expr) bool {
	_, isString := e.AsLiteral().(types.String)
	return isString
}
