package node

import (
	"cmp"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/objectstore"
)

// formatWithGapPayments is the first log format in which a listed request is charged, and the feed
// gets new numbers after a gap.
const formatWithGapPayments = 9

// restoreSteps prints the numbered steps that remain after a gap. `recover --from` prints all of them,
// and each confirmation prints the rest again. Every command has a line of its own.
type restoreSteps struct {
	offline.Resumption
	page *cli.Page
	home *home.Home
	plan *offline.StartPlan // nil unless a restore's confirmation has yet to be logged
	// config is the configuration directory that the node will use, or "" for the data directory.
	config string
	count  int
}

func (s *restoreSteps) add(text string, commands ...string) {
	s.count++
	s.page.Line(strconv.Itoa(s.count) + ". " + text)
	for _, command := range commands {
		s.page.Line("     " + command)
	}
}

func (s *restoreSteps) dataFlag() string { return " --data " + hint.Quote(s.home.Dir()) }

func (s *restoreSteps) addSecrets() {
	if s.plan == nil {
		return
	}
	dir := filepath.Join(cmp.Or(s.config, s.home.Dir()), "secrets")
	if missing := s.plan.MissingSecrets(dir); len(missing) > 0 {
		s.add("Put these secrets in " + dir + " or in the node's environment: " + strings.Join(missing, ", "))
	}
}

// sentKeysNote explains the placeholder of the commands that allow an operation.
const sentKeysNote = aggregate.SentKeysFile + ". Keys of once also work."

// allowCommands returns one command for each operation, because a key does not show its operation.
// Only the first has `firstFlags`.
func allowCommands(confirm, firstFlags string, names []events.OperationName) (commands []string) {
	for _, name := range names {
		commands = append(commands, confirm+firstFlags+" --allow "+hint.Quote(string(name))+" --already-sent FILE")
		firstFlags = ""
	}
	return commands
}

// addResumption adds the steps that follow the confirmations.
func (s *restoreSteps) addResumption(isRunning bool) {
	operator := s.dataFlag() + s.addOperatorKey()
	if !isRunning {
		s.addStart()
	}
	if s.LogFormat < formatWithGapPayments {
		s.add("Upgrade the log before the producers start, or payments from the gap are refused and never charged:", "effectd ledger upgrade"+operator)
	}
	s.add("Open the tasks from the gap again, and reapply its pauses, revocations and changes to users, budgets and policy.")
	producers := "Start the producers, and have them repeat their open requests and all others since " + display.Time(s.Since) + ", with the same IDs and payloads. For a step that was corrected, repeat only the last correction."
	if s.HasWebhooks {
		producers += " After that, have the services redeliver their webhooks."
	}
	s.add(producers)
	if s.NeedsQuery {
		s.add("After the repeats, query the unknown effects:", "effectd reconcile"+operator+" --all")
	}
	s.add(describeReadersStep(s.LogFormat))
	tenants := ""
	if slices.ContainsFunc(s.Operators, func(u events.User) bool { return u.Tenant != s.Operators[0].Tenant }) {
		tenants = ", also as an operator of each other tenant"
	}
	s.add("See what is left, until nothing needs attention"+tenants+":", "effectd attention"+operator)
}

// addOperatorKey adds a step unless an operator's key is in the data directory, and returns the flag
// that selects that operator. No key is replaced unasked, because its user may still have it elsewhere.
func (s *restoreSteps) addOperatorKey() (flag string) {
	users, err := s.home.Users() // unlike the log, the list has the keys that were replaced since
	if err != nil || len(s.Operators) == 0 {
		return ""
	}
	users = slices.DeleteFunc(users, func(u events.User) bool { return u.Role != events.RoleOperator })
	candidates := slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Tenant != s.Operators[0].Tenant })
	if len(candidates) == 0 {
		return ""
	}
	withKey := slices.IndexFunc(candidates, func(u events.User) bool { return s.home.SeedFile(u) != "" })
	byName := slices.IndexFunc(candidates, func(u events.User) bool { return u.Principal == "operator" })
	u := candidates[max(0, byName)]
	if withKey >= 0 && s.home.SeedFile(u) == "" {
		u = candidates[withKey]
	}
	if len(users) > 1 {
		flag = " --as " + hint.Quote(string(events.ActorOf(u.Tenant, u.Principal)))
	}
	if withKey >= 0 {
		return flag
	}
	text := "Users' keys are not in the backup, and still work. Copy " + string(u.Principal) + "'s key to " + s.home.KeysDir()
	if s.home.HasUsersInConfig() || s.hasPendingUserList() {
		s.add(text + ". If it is lost, put a new public key in " + filepath.Join(s.config, "users.yaml") + ".")
		return flag
	}
	rotate := hint.New("user rotate", "%s", u.Principal)
	if u.Tenant != home.DefaultTenant {
		rotate = rotate.With("--tenant %s", u.Tenant)
	}
	s.add(text+", or replace it:", rotate.With("--data %s", s.home.Dir()).String())
	if s.home.Elsewhere() {
		s.add("If you replaced a key, reload the NATS servers with the output of this command. Add the flags that you used before, such as --store:",
			"effectd nats-config"+s.dataFlag())
	}
	return flag
}

// hasPendingUserList reports whether a configuration directory that has yet to be taken has the user list.
func (s *restoreSteps) hasPendingUserList() bool {
	pending, _ := offline.PendingPaths(s.home, s.config, "")
	return pending != "" && fileExists(filepath.Join(pending, "users.yaml"))
}

func (s *restoreSteps) addStart() {
	p := s.plan
	if p == nil {
		s.add("Start the node, with its usual flags and environment:", connect.ServeCommand(s.home))
		return
	}
	l, command := p.Launch, ""
	var needs []string
	switch {
	case p.RootKeyFile != "":
		command = "EFFECTD_ROOT_KEY_FILE=" + hint.Quote(p.RootKeyFile) + " "
	case p.HasRootKey:
		needs = append(needs, "EFFECTD_ROOT_KEY")
	default:
		command = "EFFECTD_BACKUP_KEYS=false "
	}
	if p.HasPreviousKey {
		needs = append(needs, "EFFECTD_ROOT_KEY_PREVIOUS")
	}
	if objectstore.IsURL(p.Backup) {
		needs = append(needs, "the bucket's credentials")
	}
	if l.Backup != "" {
		command += "EFFECTD_BACKUP=" + hint.Quote(l.Backup) + " "
	}
	command += "effectd serve" + s.dataFlag()
	if p.NATSURL != "" {
		l.Listen = ""
	}
	// The data directory remembers the anchor's.
	for _, flag := range [][2]string{{"config", s.config}, {"listen", l.Listen}, {"console", l.Console}, {"api", l.API}, {"metrics", l.Metrics}, {"log-format", l.LogFormat}} {
		if flag[1] != "" {
			command += " --" + flag[0] + " " + hint.Quote(flag[1])
		}
	}
	if l.Watch {
		command += " --watch"
	}
	text := "Start the node as the lost one ran"
	if !p.IsRecorded {
		text = "Start the node. The backup does not record the lost one's flags, so add any such as --listen and --api"
	}
	if len(needs) > 0 {
		text += ", with " + strings.Join(needs, " and ") + " in its environment"
	}
	if l.Config != "" && s.config == "" {
		text += ". Leave out its --config " + hint.Quote(l.Config) + ", because the files are now in the data directory"
	}
	s.add(text+":", command+connect.FormatServerFlags(p.NATSURL, p.NKeyFile, p.NATS))
}

// describeReadersStep returns the step for the readers of a log whose gap is in the given format.
func describeReadersStep(logFormat int) string {
	const common = "Tell the log's readers. Recreate shared consumers and any mirror of the feed, and move watch's cursor file away. "
	if logFormat < formatWithGapPayments {
		return common + "Other readers must start again at 1, because numbers are reused, and the timestamps are new."
	}
	return common + "Other readers get every event again, and the timestamps are new."
}
