package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file puts the verdict on a step into words and buttons. It never chooses a remedy (invariant C12).

// verdictOf returns the verdict on the step of x, which a reply omits if the step is routine. It is never nil.
func (v *userRequest) verdictOf(x *wire.Effect) *wire.StepVerdict {
	found := x.Verdict
	if s := v.state().Reading(); found == nil && s.Effect(x.EffectID) != nil {
		found = s.Verdict(x.EffectID, aggregate.Conditions{}, v.now())
	}
	return cmp.Or(found, &wire.StepVerdict{Fate: x.Fate, Attempts: 1, Latest: x.EffectID})
}

// offers returns a test for whether the verdict on an effect has an operator's remedy.
func offers(verb wire.Verb, method events.Method) func(*userRequest, *wire.Effect) bool {
	return func(v *userRequest, x *wire.Effect) bool {
		verdict := v.verdictOf(x)
		if verb == wire.EffectReconcile && verdict.Query != nil && verdict.Query.Running {
			return false
		}
		return slices.ContainsFunc(verdict.Remedies, func(r wire.Remedy) bool { return r.Verb == verb && r.Method == method })
	}
}

// A stepSummary is what an effect's page says about its step as a whole.
type stepSummary struct {
	*wire.StepVerdict
	Words  string       // the fate
	Kind   string       // the color of the card
	Number int          // of the attempt that the page shows
	Last   *wire.Effect // the latest attempt, if that is another one and the user may see it
	Next   []nextStep
	// Heading introduces Next, and NoRetry explains why it has no retry.
	Heading, NoRetry string
}

// A nextStep is a remedy that has no form on the effect's page.
type nextStep struct {
	wire.Remedy
	Text       string
	Command    string // for a producer
	Label, URL string // for an operator, if a page carries it out
}

var fateKinds = map[wire.Fate]string{wire.FateUnknown: "unknown", wire.FateNotDone: "warning",
	wire.FateUnderway: "waits", wire.FateAccepted: "waits"}

func (v *userRequest) summarizeStep(x *wire.Effect) stepSummary {
	verdict := v.verdictOf(x)
	s := stepSummary{StepVerdict: verdict, Kind: fateKinds[verdict.Fate], Number: max(x.RetryNumber, 1),
		Words: words.Fate(&wire.Effect{Fate: verdict.Fate, Verdict: &wire.StepVerdict{Superseded: verdict.Superseded, Remedies: verdict.Remedies}})}
	if verdict.Latest != x.EffectID {
		s.Last, _ = v.getEffect(verdict.Latest) // the page still links to it
	}
	for _, r := range verdict.Remedies {
		target := cmp.Or(r.EffectID, verdict.Latest)
		next, isListed := newNextStep(r, target)
		if r.ReleaseKey && target != x.EffectID { // the form on this page would correct another attempt
			next.Label, next.URL, isListed = "Open that attempt", buildURL("/effects/"+string(target)), r.EffectID != ""
		}
		if r.ReleaseKey && target == x.EffectID && isUnknown(x) { // the card about the unknown outcome has that form
			isListed = false
		}
		if isListed {
			s.Next = append(s.Next, next)
		}
	}
	switch {
	case verdict.Attention != "" && !hasOwnCard(verdict.Attention):
		s.Heading, s.NoRetry = "Needs attention: "+underscoresToSpaces(verdict.Attention), v.explainNoRetry(verdict)
	case len(s.Next) > 0:
		s.Heading = cmp.Or(describeOptions(verdict), "What can be done")
	}
	return s
}

// explainNoRetry returns the obstacle to a retry if the verdict has neither form of it, and otherwise "".
func (v *userRequest) explainNoRetry(verdict *wire.StepVerdict) string {
	o := verdict.Obstacle(wire.EffectRetry, true)
	if o == nil || firstRetry(verdict) != nil {
		return ""
	}
	return o.Why
}

// firstRetry returns the form of an operator's retry that the verdict prefers, or nil.
func firstRetry(verdict *wire.StepVerdict) *wire.Remedy {
	if verdict == nil {
		return nil
	}
	if i := slices.IndexFunc(verdict.Remedies, func(r wire.Remedy) bool { return r.Verb == wire.EffectRetry }); i >= 0 {
		return &verdict.Remedies[i]
	}
	return nil
}

func newNextStep(r wire.Remedy, id events.EffectID) (_ nextStep, isListed bool) {
	next := nextStep{Remedy: r, Text: capitalize(words.RemedySentence(r))}
	switch {
	case r.Who == events.RoleProducer:
		next.Command = words.RemedyCommand(r, "")
	case r.Reopens:
		next.Label, next.URL = labelReopen, buildURL("/retry", "effect", id, "replace", 1)
	case r.Verb == wire.EffectRetry && r.Replace:
		next.Label, next.URL = labelReplace, buildURL("/retry", "effect", id, "replace", 1)
	case r.Verb == wire.EffectRetry:
		next.Label, next.URL = labelRetry, buildURL("/retry", "effect", id)
	case r.Verb == wire.EffectDismiss:
		next.Label, next.URL = labelDismiss, buildURL("/dismiss", "effect", id)
	case r.Verb == wire.LedgerResume && r.Pause != nil:
		next.Label, next.URL = "Resume", buildURL("/pause", "scope", formatScopeParam(*r.Pause), "do", "resume")
	case r.ReleaseKey:
		next.Text += ", by releasing the key under “Correct the cost”"
	default:
		return next, false
	}
	return next, true
}

// describeOptions returns a few words for the first way in which a step can be continued, or "".
func describeOptions(verdict *wire.StepVerdict) string {
	if verdict == nil {
		return ""
	}
	for _, r := range verdict.Remedies {
		switch {
		case isReliedOn(&r):
			return "Can be continued after a review"
		case r.Verb == wire.EffectRetry && r.Replace:
			return "Can be requested again"
		case r.Verb == wire.EffectRetry, r.Retry:
			return "Can be retried"
		case r.Replace:
			return "Can be replaced"
		case r.Verb == wire.EffectBegin:
			return "Can be called again"
		}
	}
	return ""
}

func capitalize(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
