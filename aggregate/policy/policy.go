package policy

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/effectd/effectd/events"
)

// The Cedar actions.
const (
	ActionCommit          = "commit"           // have an effect sent without asking anybody
	ActionRequestApproval = "request_approval" // have an effect wait for an approver
	ActionPreview         = "preview"          // read what a contract shows before commitment
	ActionObserve         = "observe"          // read effects of others
	ActionReconcile       = "reconcile"        // start an attempt
	ActionResubmit        = "resubmit"         // have the same request sent again under its key
	ActionSettle          = "settle"           // state an outcome with evidence
	ActionAcknowledge     = "acknowledge"      // accept the risk of an unknown outcome
)

var actions = []string{ActionCommit, ActionRequestApproval, ActionPreview, ActionObserve, ActionReconcile, ActionResubmit, ActionSettle, ActionAcknowledge}

// The Cedar entity types.
const (
	typePrincipal = "Principal"
	typeRole      = "Role"
	typeTenant    = "Tenant"
	typeOperation = "Operation"
	typeAction    = "Action"
)

// Limits of a policy file, in bytes.
const (
	maxText = 1 << 20 // the text is one record of the log
	// maxStatementText bounds one permit or forbid, and so the recursion of the parser.
	maxStatementText = 48 << 10
	// MaxTextBeforeFormat3 is the longest text that programs for the log formats 1 and 2 can read.
	MaxTextBeforeFormat3 = 48 << 10
)

// Policy is the owner's policy, parsed. It is immutable and safe for concurrent
// use. A nil *Policy allows nothing.
type Policy struct {
	named ordered
	folds bool // it names texts that look like others (P8)
	asks  bool // it reads what contracts guarantee
}

// ordered are the policies in the order of their ids; Cedar's own set is walked
// in random order.
type ordered []namedPolicy

type namedPolicy struct {
	id      cedar.PolicyID
	policy  *cedar.Policy
	applies ast.IsNode // head and conditions as one
	named   bool       // the head names one operation
}

func (o ordered) All() iter.Seq2[cedar.PolicyID, *cedar.Policy] {
	return func(yield func(cedar.PolicyID, *cedar.Policy) bool) {
		for _, p := range o {
			if !yield(p.id, p.policy) {
				return
			}
		}
	}
}

// Operation is what a policy may say of one operation.
type Operation struct {
	Name    events.OperationName
	Exposes []string      // payload fields
	Units   []events.Unit // that it costs
}

// Parse reads a policy; an error is [Faults]. With operations nil it is read as
// the log holds it: every program that knows the same words reads the same rules.
// Else it is a proposal, and must name nothing that does not exist (P4).
func Parse(text []byte, operations []Operation) (*Policy, error) {
	if len(text) > maxText {
		return nil, Faults{{Says: fmt.Sprintf("the policy file is longer than %d bytes (1 MiB); combine similar policies", maxText)}}
	}
	if line := longStatement(string(text)); line > 0 {
		return nil, Faults{{line, fmt.Sprintf("this policy is longer than %d bytes (48 KiB); split it into several", maxStatementText)}}
	}
	text = events.WithoutMark(text)
	if line, by := swallowed(string(text)); by != "" && operations != nil {
		return nil, Faults{{line, "a comment does not end at " + by + ", which is no line break here: save the file with LF or CRLF"}}
	}
	list, faults := parseCedar(text)
	if faults != nil {
		return nil, faults
	}
	if len(list) == 0 && operations != nil {
		// An editor that has just emptied the file must not end whatever waits.
		return nil, Faults{{Says: "no policy at all: to deny everything, say so with a forbid"}}
	}
	out := &Policy{named: make(ordered, len(list))}
	v := vocabulary{text: string(text), operations: operations}
	ids := make(map[cedar.PolicyID]bool, len(list))
	for i, p := range list {
		id := cedar.PolicyID(fmt.Sprintf("policy%d", i))
		if name, ok := p.Annotations()["id"]; ok {
			id = cedar.PolicyID(name)
		}
		tree := (*ast.Policy)(p.AST())
		out.named[i] = namedPolicy{id: id, policy: p, applies: eval.PolicyToNode(tree).AsIsNode(), named: namesOne(tree.Resource)}
		out.folds, out.asks = out.folds || namesFolded(tree), out.asks || readsSupports(tree)
		v.check(p, endOf(list, i, len(text)))
		if ids[id] {
			v.faults.add(p.Position().Line, "a second policy with the id %q", id)
		}
		ids[id] = true
		if id == "" || len(id) > events.MaxID {
			v.faults.add(p.Position().Line, "want an @id of 1 to %d bytes", events.MaxID)
		}
	}
	slices.SortFunc(out.named, func(a, b namedPolicy) int { return strings.Compare(string(a.id), string(b.id)) })
	if len(v.faults) > 0 {
		return nil, v.faults.inOrder()
	}
	return out, nil
}

// Line is where the policy of an id begins in the text; 0 if there is none.
func (p *Policy) Line(id string) int {
	for _, n := range p.named {
		if string(n.id) == id {
			return n.policy.Position().Line
		}
	}
	return 0
}

// ReadsGuarantees reports whether a policy reads context.supports, which logs of format 1
// do not have: there Cedar would skip it, a forbid too.
func (p *Policy) ReadsGuarantees() bool { return p.asks }

// Len is the number of policies.
func (p *Policy) Len() int { return len(p.named) }

// endOf is where the text of policy i ends.
func endOf(list cedar.PolicyList, i, length int) int {
	if i+1 < len(list) {
		return list[i+1].Position().Offset
	}
	return length
}

// lacks is how the library says that a token is missing: which one it found in its place.
var lacks = regexp.MustCompile(`(?s)^(\d+) ".*": (?:exact )?got (.*) want (\S+)$`)

// missing says in words which token is missing, if that is the fault.
func missing(says string) string {
	m := lacks.FindStringSubmatch(says)
	switch {
	case m == nil:
		return says
	case m[2] == "":
		return m[1] + ": " + m[3] + " is missing before the end of the text"
	}
	return m[1] + ": " + m[3] + " is missing before " + m[2]
}

// parseCedar gives the library's messages the form of ours.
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
	says := strings.TrimPrefix(err.Error(), "parser error: ")
	if rest, ok := strings.CutPrefix(strings.TrimPrefix(says, "parse error at "), "<input>:"); ok {
		if digits, rest, ok := strings.Cut(rest, ":"); ok {
			if line, err := strconv.Atoi(digits); err == nil {
				return nil, Faults{{line, events.WithLookalike("column "+missing(rest), string(text), line)}}
			}
		}
	}
	return nil, Faults{{Says: says}}
}
