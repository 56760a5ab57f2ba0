package devmode

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	taskLifetime = 3653 * 24 * time.Hour
	taskEffects  = 1_000_000_000
)

func (a *Assistant) tokenFile() string { return filepath.Join(a.Home.Dir(), "token") }

// provide makes sure that a first call has a token and a task. The caller must hold a.mu.
func (a *Assistant) provide(ctx context.Context) {
	producer, err := a.provideToken(ctx)
	a.hasToken = err == nil
	if err != nil {
		a.notifyf("error: cannot provide %s: %v", a.tokenFile(), err)
		return
	}
	if err := a.provideTask(ctx, producer); err != nil {
		a.notifyf("error: cannot open the task %s: %v", wire.DefaultTask, err)
	}
}

// provideToken replaces a token file that does not work, and returns the token's user.
func (a *Assistant) provideToken(ctx context.Context) (events.User, error) {
	file := a.tokenFile()
	saved, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return events.User{}, err
	}
	user, stale := a.State().Bearer(events.DigestBytes(bytes.TrimSpace(saved)), a.Now())
	if stale == nil {
		return user, os.Chmod(file, 0o600)
	}
	user, exists := a.State().User(events.ActorOf(home.DefaultTenant, "producer"))
	if !exists || user.Role != events.RoleProducer {
		return user, errors.New("the ledger has no producer named \"producer\"; save the output of effectd user token NAME in that file, and start again")
	}
	token, issued, err := a.Home.IssueToken(user, 0)
	if err != nil {
		return user, err
	}
	if err := a.Rules.LoadTokens(ctx); err != nil {
		return user, err
	}
	if _, refusal := a.State().Bearer(issued.SHA256, a.Now()); refusal != nil {
		return user, refusal
	}
	if err := atomicfile.Write(file, []byte(token+"\n"), 0o600); err != nil {
		return user, err
	}
	if len(saved) > 0 {
		a.notifyf("Replaced %s, because %s.", file, stale.Message)
	} else {
		a.notifyf("Wrote a token for %s to %s.", issued.User, file)
	}
	return user, nil
}

func (a *Assistant) provideTask(ctx context.Context, producer events.User) error {
	state := a.State()
	if state.Task(producer.Tenant, wire.DefaultTask) != nil {
		return nil
	}
	users := state.Users()
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == producer.Tenant && u.Role == events.RoleOperator })
	if i < 0 {
		return errors.New("the producer's tenant has no operator; add one with effectd user add, and start again")
	}
	holder := events.ActorOf(producer.Tenant, producer.Principal)
	body, err := json.Marshal(wire.TaskOpenRequest{TaskID: wire.DefaultTask, Holders: []events.Actor{holder},
		Budgets: events.Amounts{aggregate.UnitEffects: taskEffects}, ExpiresInMS: taskLifetime.Milliseconds()})
	if err != nil {
		return err
	}
	operator := endpoint.Caller{Tenant: users[i].Tenant, Principal: users[i].Principal}
	if _, refusal := a.OpenTask(ctx, endpoint.Request{Caller: operator, Verb: wire.TaskOpen, Body: body}); refusal != nil {
		return refusal
	}
	a.notifyf("Opened the task %s for %s: ten years, a billion effects.", wire.DefaultTask, holder)
	return nil
}
