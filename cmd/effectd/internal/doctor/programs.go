package doctor

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/execcall"
)

// checkPrograms checks that the current user can execute the programs that contracts pin.
func checkPrograms(contracts []*operation.Contract) []Diagnosis {
	var out []Diagnosis
	for _, c := range contracts {
		if c.Exec == nil {
			continue
		}
		about := c.Exec.Argv[0] + " of " + string(c.Name)
		if err := execcall.Check(execcall.Call{Argv: c.Exec.Argv, SHA256: c.Exec.SHA256}); err != nil {
			out = append(out, warning("program", about+": "+err.Error()+"; its effects end as no_effect",
				"put back the pinned program, or raise the contract's version with the new sha256"))
			continue
		}
		out = append(out, ok("program", about+": as pinned"))
	}
	if len(out) > 0 {
		out = append(out, checkContainment())
	}
	return out
}

// checkContainment reports how this process would contain a program's child processes. A node that
// is started differently may use another mechanism, which its evidence records.
func checkContainment() Diagnosis {
	by, err := execcall.Holder()
	switch {
	case err != nil:
		return warning("program", "no program can be held together with what it starts: "+err.Error()+"; its effects end as no_effect",
			"run the node on Linux, from a file that it may execute")
	case by == execcall.HeldByCgroup:
		return ok("program", "a control group holds a program and all that it starts")
	}
	return ok("program", "a second process holds a program and all that it starts, since no control group may be made here")
}
