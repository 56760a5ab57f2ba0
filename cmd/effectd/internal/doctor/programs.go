package doctor

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/execcall"
)

// checkPrograms checks that the current user can execute the programs pinned by the contracts.
func checkPrograms(contracts []*operation.Contract) []Diagnosis {
	var out []Diagnosis
	for _, c := range contracts {
		if c.Exec == nil {
			continue
		}
		about := c.Exec.Argv[0] + " (operation " + string(c.Name) + ")"
		if err := execcall.Check(execcall.Call{Argv: c.Exec.Argv, SHA256: c.Exec.SHA256}); err != nil {
			out = append(out, newWarningDiagnosis("program", about+": "+err.Error()+"; this operation's effects will be settled as no_effect",
				"restore the pinned program, or register a new version of the operation with the new sha256"))
			continue
		}
		out = append(out, newOKDiagnosis("program", about+": the program matches the pinned digest"))
	}
	if len(out) > 0 {
		out = append(out, checkContainment())
	}
	return out
}

// checkContainment reports which mechanism, such as a cgroup, this process would use to contain the
// child processes of a program that it runs. A node that is started in a different environment
// might use a different mechanism, so each effect's evidence records the one that was actually
// used.
func checkContainment() Diagnosis {
	by, err := execcall.Holder()
	switch {
	case err != nil:
		return newWarningDiagnosis("program", "cannot isolate a program's child processes: "+err.Error()+"; effects that run a program will be settled as no_effect",
			"run the node on Linux, and make sure that the node's user can execute the effectd binary")
	case by == execcall.HeldByCgroup:
		return newOKDiagnosis("program", "programs and their child processes are contained by a cgroup")
	}
	return newOKDiagnosis("program", "programs and their child processes are contained by a supervisor process, because a cgroup cannot "+
		"be created here")
}
