package console

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// pausePage is the data for the page that asks the user to confirm pausing a scope, or resuming it
// if it is already paused.
type pausePage struct {
	Scope        wire.PauseScope
	Choices      []wire.PauseScope // the scopes to choose from, if the URL does not specify one
	Pause        *wire.Pause       // the existing pause, if the user is resuming
	IsEndingHold bool              // the user asked to resume a scope that is not paused
	Waiting      effectGroup       // admitted effects in the scope
	Warnings     []string          // about a resume
}

// formatScopeParam encodes a scope for use in URLs and forms, for example as "operation:charge".
func formatScopeParam(s wire.PauseScope) string {
	kind, name := s.Selector()
	return kind + ":" + name
}

// parseScope is the inverse of formatScopeParam. It never interprets a malformed parameter as the
// scope that covers the whole tenant.
func parseScope(param string) (s wire.PauseScope, refusal *wire.Error) {
	switch kind, name, _ := strings.Cut(param, ":"); kind {
	case "operation":
		s.Operation = events.OperationName(name)
	case "task":
		s.TaskID = events.TaskID(name)
	case "principal":
		s.Principal = events.Principal(name)
	}
	if formatScopeParam(s) != param {
		return s, wire.FieldError(wire.InvalidRequest, "scope", "choose an operation, a task, a producer or the whole tenant")
	}
	return s, nil
}

// Pauses returns the pauses that the user is allowed to see, oldest first.
func (v *userRequest) Pauses() []wire.Pause {
	if v.past != nil {
		return v.state().Pauses(v.who.Tenant)
	}
	return v.state().PausesSeenBy(v.caller())
}

// findPause returns the pause with exactly the given scope, or nil.
func (v *userRequest) findPause(scope wire.PauseScope) *wire.Pause {
	all := v.Pauses()
	if i := slices.IndexFunc(all, func(p wire.Pause) bool { return p.PauseScope == scope }); i >= 0 {
		return &all[i]
	}
	return nil
}

// findCoveringPauses returns the pauses that apply to every effect in scope, which selects either
// an operation or a task.
func (v *userRequest) findCoveringPauses(scope wire.PauseScope) []wire.Pause {
	covering := []wire.PauseScope{{}, scope}
	for _, t := range v.taskAndAncestors(scope.TaskID) {
		covering = append(covering, wire.PauseScope{TaskID: t.ID})
	}
	return slices.DeleteFunc(v.Pauses(), func(p wire.Pause) bool { return !slices.Contains(covering, p.PauseScope) })
}

// CanPause reports whether the user can pause the named operation or task. It returns false if
// there is already a pause with exactly that scope.
func (p *page) CanPause(kind string, name any) bool {
	scope, _ := parseScope(kind + ":" + escapeForDisplay(name))
	return p.May(wire.LedgerPause) && p.findPause(scope) == nil
}

// servePauseConfirmation serves the confirmation page for pausing or resuming a scope.
func (v *userRequest) servePauseConfirmation() {
	if v.past != nil || !v.canUseVerb(wire.LedgerPause) {
		v.renderRefusal(wire.NewError(wire.Forbidden, "only operators are allowed to pause and resume sending"))
		return
	}
	body, title := &pausePage{}, "Pause"
	if param := v.r.URL.Query().Get("scope"); param == "" {
		body.Choices = v.pauseChoices()
	} else {
		var refusal *wire.Error
		body.Scope, refusal = parseScope(param)
		if refusal != nil {
			v.renderRefusal(refusal)
			return
		}
		body.Pause = v.findPause(body.Scope)
		body.IsEndingHold = body.Pause == nil && v.r.URL.Query().Get("do") == "resume"
		if body.Pause != nil || body.IsEndingHold {
			title, body.Warnings = "Resume", words.ResumeWarnings(body.Scope, v.operationNames(), v.firstEffect)
		}
		v.addAdmitted(&body.Waiting, func(e *aggregate.Effect) bool { return v.scopeIncludesEffect(body.Scope, e) })
	}
	v.showPage("pause", page{Title: title, Here: "/operations", Body: body})
}

// firstEffect returns the newest effect that matches r, or nil. An error must not prevent a resume.
func (v *userRequest) firstEffect(r wire.ListRequest) *wire.Effect {
	for r.Limit = 1; ; {
		list, refusal := v.listEffects(r)
		switch {
		case refusal != nil:
			return nil
		case len(list.Items) > 0:
			return list.Items[0]
		case list.Cursor == "":
			return nil
		}
		r.Cursor = list.Cursor
	}
}

// scopeIncludesEffect reports whether scope s includes effect x, which must belong to the user's
// tenant.
func (v *userRequest) scopeIncludesEffect(s wire.PauseScope, x *aggregate.Effect) bool {
	if s.TaskID != "" {
		t := v.state().Task(x.Tenant, x.TaskID())
		return t != nil && v.state().Under(t, s.TaskID)
	}
	if s.Operation != "" && s.Operation != x.Operation() {
		return false
	}
	return s.Principal == "" || s.Principal == x.Principal
}

// pauseChoices returns the scopes that the user can choose from. Tasks are not included, because a
// task is paused from its own page.
func (v *userRequest) pauseChoices() []wire.PauseScope {
	all := []wire.PauseScope{{}}
	for _, name := range v.operationNames() {
		all = append(all, wire.PauseScope{Operation: name})
	}
	for _, u := range v.state().Users() {
		if u.Tenant == v.who.Tenant && u.Role == events.RoleProducer {
			all = append(all, wire.PauseScope{Principal: u.Principal})
		}
	}
	return all
}

// pauseOrResume pauses or resumes a scope.
func (v *userRequest) pauseOrResume() {
	form := v.r.PostForm
	verb, done := wire.LedgerPause, "Paused "
	if form.Get("do") == "resume" {
		verb, done = wire.LedgerResume, "Resumed "
	}
	scope, refusal := parseScope(form.Get("scope"))
	var reply *wire.PauseReply
	if refusal == nil {
		reply, refusal = call[*wire.PauseReply](v, verb, wire.PauseRequest{PauseScope: scope, Reason: strings.TrimSpace(form.Get("reason"))})
	}
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	text := done + scope.Describe() + "."
	switch {
	case reply.Repeat && verb == wire.LedgerPause:
		text = "Nothing changed, because " + scope.Describe() + " was already paused."
	case reply.Repeat:
		text = "Nothing changed, because no pause was set on " + scope.Describe() + " itself."
	case verb == wire.LedgerResume && len(reply.Pauses) > 0:
		text += " Other pauses still apply."
	}
	v.session.setNotice(&notice{Good: true, Text: escapeForDisplay(text)})
	v.redirect("/")
}
