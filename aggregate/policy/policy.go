package policy

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/cedar-policy/cedar-go"
	cedarast "github.com/cedar-policy/cedar-go/ast"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/effectd/effectd/events"
)

// These are the actions that a Cedar policy can permit or forbid.
const (
	ActionCommit          = "commit"           // send an effect without approval
	ActionRequestApproval = "request_approval" // submit an effect for approval
	ActionPreview         = "preview"          // view the preview of an effect before committing it
	ActionObserve         = "observe"          // read the effects of other principals
	ActionReconcile       = "reconcile"        // start a reconciliation attempt
	// ActionResubmit is the action of sending the same request again with the same idempotency key.
	ActionResubmit    = "resubmit"
	ActionSettle      = "settle"      // record an outcome with evidence
	ActionAcknowledge = "acknowledge" // accept the risk of an unknown outcome, or close an alarm
	ActionCorrect     = "correct"     // change the cost of a settled effect
	// An operator who may observe an effect may retry or dismiss it, unless a policy forbids that.
	ActionRetry   = "retry"
	ActionDismiss = "dismiss"
)

var actions = []string{ActionCommit, ActionRequestApproval, ActionPreview, ActionObserve, ActionReconcile, ActionResubmit, ActionSettle, ActionAcknowledge,
	ActionCorrect, ActionRetry, ActionDismiss}

// The Cedar entity types.
const (
	typePrincipal = "Principal"
	typeRole      = "Role"
	typeTenant    = "Tenant"
	typeOperation = "Operation"
	typeAction    = "Action"
)

// Size limits for a policy file, in bytes.
const (
	maxPolicyBytes = 1 << 20 // because the whole file must fit in one log entry
	// maxPolicyStatementBytes limits the size of one `permit` or `forbid` statement, which also
	// bounds the parser's recursion depth.
	maxPolicyStatementBytes = 48 << 10
	// MaxTextBeforeFormat3 is the maximum policy size that readers of log formats 1 and 2 accept.
	MaxTextBeforeFormat3 = 48 << 10
)

// A Policy is a parsed policy file. It is immutable and safe for concurrent use. A nil *Policy
// allows nothing.
type Policy struct {
	policies        []namedPolicy // sorted by ID
	hasUnnormalized bool          // the policy contains strings that are not normalized (invariant P8)

	quorums      map[string]Quorum // by policy ID
	quorumFaults Faults
}

// sortedPolicies is a list of policies sorted by ID. It is needed because Cedar's policy set
// iterates in random order.
type sortedPolicies []namedPolicy

type namedPolicy struct {
	id              cedar.PolicyID
	policy          parsedPolicy
	condition       ast.IsNode // scope and conditions as a single expression
	singleOperation bool       // whether the scope is restricted to a single operation
}

// A parsedPolicy is a *cedar.Policy. See "Build time" in CONTRIBUTING.md for why it is an interface.
type parsedPolicy interface {
	Effect() cedar.Effect
	Annotations() cedar.Annotations
	Position() cedar.Position
	AST() *cedarast.Policy
}

func (o sortedPolicies) All() iter.Seq2[cedar.PolicyID, *cedar.Policy] {
	return func(yield func(cedar.PolicyID, *cedar.Policy) bool) {
		for _, p := range o {
			if !yield(p.id, p.policy.(*cedar.Policy)) {
				return
			}
		}
	}
}

// An Operation describes one operation for the purpose of validating policies. It lists the payload
// fields and cost units that a policy can refer to.
type Operation struct {
	Name    events.OperationName
	Exposes []string      // exposed payload fields
	Units   []events.Unit // cost units
}

// Parse parses a policy file. Any error that it returns is of type [Faults].
//
// If `operations` is nil, the text is treated as a policy that is already in the log. It is not
// checked against any operations, so that every reader of the log gets the same result. Otherwise,
// the text is treated as a proposed policy, and every name that it uses must exist (invariant P4).
func Parse(text []byte, operations []Operation) (*Policy, error) {
	if len(text) > maxPolicyBytes {
		return nil, Faults{{Says: fmt.Sprintf("the policy file is longer than %d bytes (1 MiB); combine similar policies", maxPolicyBytes)}}
	}
	if line := findLongStatement(string(text)); line > 0 {
		return nil, Faults{{line, fmt.Sprintf("this policy is longer than %d bytes (48 KiB); split it into several policies", maxPolicyStatementBytes)}}
	}
	text = events.WithoutMark(text)
	if line, by := findMisleadingLineBreak(string(text)); by != "" && operations != nil {
		return nil, Faults{{line, by + " is not a line break in Cedar, so it does not end this comment; save the file with LF or CRLF line endings"}}
	}
	list, faults := parseCedar(text)
	if faults != nil {
		return nil, faults
	}
	if len(list) == 0 && operations != nil {
		// An editor may briefly leave the file empty while saving. Accepting an empty policy would
		// cancel the pending effects.
		return nil, Faults{{Says: "the file does not contain any policies; to deny everything, write an explicit \"forbid\" policy"}}
	}
	out := &Policy{policies: make(sortedPolicies, len(list))}
	v := nameChecker{text: string(text), operations: operations}
	ids := make(map[cedar.PolicyID]bool, len(list))
	for i, p := range list {
		id := cedar.PolicyID(fmt.Sprintf("policy%d", i))
		if name, ok := p.Annotations()["id"]; ok {
			id = cedar.PolicyID(name)
		}
		tree := (*ast.Policy)(p.AST())
		out.policies[i] = namedPolicy{id: id, policy: p, condition: eval.PolicyToNode(tree).AsIsNode(), singleOperation: isSingleOperation(tree.Resource)}
		out.hasUnnormalized = out.hasUnnormalized || hasUnnormalizedString(tree)
		v.check(p, policyEndOffset(list, i, len(text)))
		out.addQuorum(string(id), p)
		if ids[id] {
			v.faults.add(p.Position().Line, "duplicate policy ID %q", id)
		}
		ids[id] = true
		if id == "" || len(id) > events.MaxID {
			v.faults.add(p.Position().Line, "@id must be 1 to %d bytes long", events.MaxID)
		}
	}
	slices.SortFunc(out.policies, func(a, b namedPolicy) int { return strings.Compare(string(a.id), string(b.id)) })
	if len(v.faults) > 0 {
		return nil, v.faults.sortByLine()
	}
	return out, nil
}

// Line returns the first line of the policy with the given ID, or 0 if there is no such policy.
func (p *Policy) Line(id string) int {
	for _, n := range p.policies {
		if string(n.id) == id {
			return n.policy.Position().Line
		}
	}
	return 0
}

// Len returns the number of policies.
func (p *Policy) Len() int { return len(p.policies) }

// policyEndOffset returns the offset at which the source of policy i ends.
func policyEndOffset(list cedar.PolicyList, i, length int) int {
	if i+1 < len(list) {
		return list[i+1].Position().Offset
	}
	return length
}

// unexpectedTokenPattern matches Cedar's error message for a missing token, and captures the token
// that was found instead.
var unexpectedTokenPattern = regexp.MustCompile(`(?s)^(\d+) ".*": (?:exact )?got (.*) want (\S+)$`)

// rewriteMissingTokenError rewrites Cedar's error for a missing token. It returns other messages
// unchanged.
func rewriteMissingTokenError(message string) string {
	m := unexpectedTokenPattern.FindStringSubmatch(message)
	switch {
	case m == nil:
		return message
	case m[2] == "":
		return m[1] + ": " + m[3] + " is missing at the end of the policy text"
	}
	return m[1] + ": " + m[3] + " is missing before " + m[2]
}

// parseCedar parses text with the Cedar library and converts its error to [Faults].
func parseCedar(text []byte) (list cedar.PolicyList, faults Faults) {
	defer func() {
		if recover() != nil {
			list, faults = nil, Faults{{Says: "malformed policy"}}
		}
	}()
	list, err := cedar.NewPolicyListFromBytes("", text)
	if err == nil {
		return list, nil
	}
	message := strings.TrimPrefix(err.Error(), "parser error: ")
	if rest, ok := strings.CutPrefix(strings.TrimPrefix(message, "parse error at "), "<input>:"); ok {
		if digits, rest, ok := strings.Cut(rest, ":"); ok {
			if line, err := strconv.Atoi(digits); err == nil {
				return nil, Faults{{line, events.WithLookalike("column "+rewriteMissingTokenError(rest), string(text), line)}}
			}
		}
	}
	return nil, Faults{{Says: message}}
}
