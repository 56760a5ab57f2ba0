package effects

import (
	"cmp"
	"context"
	"crypto/rand"
	"strconv"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// nameStep gives r its run and step. It generates them if the command has neither flag, and prints
// them before anything is sent, because a repeat needs them.
//
// A command with only one of them, or with an empty one, looks safe to repeat, but each repeat would
// be a new step. So it is refused, unless it is a read.
func (f *effectFlags) nameStep(e *cli.Env, r *wire.PrepareRequest) error {
	if f.RunID != "" && f.CausalID != "" {
		r.SealedContext = f.sealedContext()
		return nil
	}
	pinned := ""
	if e.HasFlag("run-id") || e.HasFlag("step") {
		version, isRead := f.findReadVersion(e)
		if !isRead {
			return f.incompleteNameError(e)
		}
		// A later version may be a write.
		r.Version, pinned = version, " --version "+strconv.FormatInt(version, 10)
	}
	f.RunID, f.CausalID = cmp.Or(f.RunID, generateID(e.Now())), cmp.Or(f.CausalID, generateID(e.Now()))
	e.Note("to repeat this request, pass %s%s", cli.FormatStepFlags(f.RunID, f.CausalID), pinned)
	r.SealedContext = f.sealedContext()
	return nil
}

func generateID(now time.Time) string { return ulid.MustNew(ulid.Timestamp(now), rand.Reader).String() }

// findReadVersion returns the version of the operation that the request would get, and whether the
// ledger has confirmed that it is read-only.
func (f *effectFlags) findReadVersion(e *cli.Env) (version int64, isRead bool) {
	err := f.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		all, err := l.Operations(ctx)
		for _, o := range all.Items {
			isCandidate := o.Version == f.Version || f.Version == 0 && !o.Retired
			if string(o.Name) == f.Operation && isCandidate && o.Version > version {
				version, isRead = o.Version, o.ReadOnly
			}
		}
		return err
	})
	return version, isRead && err == nil
}

func (f *effectFlags) incompleteNameError(e *cli.Env) error {
	flag := "step"
	if f.RunID == "" {
		flag = "run-id"
	}
	fault := "missing"
	if e.HasFlag(flag) {
		fault = "empty"
	}
	return clierr.Usage("--"+flag+" is "+fault+", so a repeat of this command would be sent again; nothing was submitted",
		"name the work with both --run-id and --step, and use the same two names whenever you repeat it")
}
