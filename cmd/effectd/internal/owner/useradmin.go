package owner

import (
	"bytes"
	"encoding/json/v2"
	"io"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// UserAdmin implements [cli.UserAdmin] by running the user commands.
type UserAdmin struct{}

// Add runs `user add`.
func (UserAdmin) Add(e *cli.Env, dir, name string, role events.Role) error {
	return runQuietly(e, &userAddCmd{DataDirFlag: cli.DataDirFlag{Data: dir}, Name: name, Role: string(role), Tenant: string(home.DefaultTenant), isAlone: true}, nil)
}

// Invite runs `user invite`.
func (UserAdmin) Invite(e *cli.Env, dir, name string) (string, error) {
	var invitation struct {
		URL string `json:"url"`
	}
	err := runQuietly(e, &userInviteCmd{DataDirFlag: cli.DataDirFlag{Data: dir}, Name: name, Tenant: string(home.DefaultTenant)}, &invitation)
	return invitation.URL, err
}

// runQuietly runs a command without printing anything, and decodes its JSON output into result.
func runQuietly(e *cli.Env, command interface{ Run(*cli.Env) error }, result any) error {
	var out bytes.Buffer
	quiet := *e
	quiet.JSON, quiet.Out, quiet.Err = true, &out, io.Discard
	if err := command.Run(&quiet); err != nil || result == nil {
		return err
	}
	return json.Unmarshal(out.Bytes(), result)
}
