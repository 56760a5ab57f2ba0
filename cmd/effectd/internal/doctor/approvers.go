package doctor

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An approverCheck compares the approvers of soft limits and business keys with those that the
// policy demands, and with the users.
type approverCheck struct {
	policy    *policy.Policy // nil if the file is invalid
	approvers []events.User
}

// newApproverCheck reads the policy and the users. Other checks report any error in those files.
func (doc *Doctor) newApproverCheck(h *home.Home) (c approverCheck) {
	if text, err := home.ReadPolicy(h.PolicyFile()); err == nil {
		c.policy, _ = policy.Parse(text, nil)
	}
	users, _ := h.Users()
	c.approvers = slices.DeleteFunc(users, func(u events.User) bool {
		return u.Role != events.RoleApprover || u.Expired(events.InstantOf(doc.Now()))
	})
	return c
}

// demandedGroup returns the first quorum with a group that the policy can demand for an operation.
func (c approverCheck) demandedGroup(name events.OperationName) (policy.Quorum, bool) {
	all := c.policy.QuorumsFor(name)
	if i := slices.IndexFunc(all, func(q policy.Quorum) bool { return q.Group != "" }); i >= 0 {
		return all[i], true
	}
	return policy.Quorum{}, false
}

func describeMissingGroup(q policy.Quorum, name events.OperationName) string {
	return "names no group of approvers, although the policy demands the group " + q.Group + " for " + string(name) +
		"; where the policy's condition does not hold, any approver can lift it"
}

// checkQuorum warns if a control names approvers and the tenant has too few of them. If the tenant
// is "", any one tenant is enough.
func (c approverCheck) checkQuorum(control string, tenant events.Tenant, q policy.Quorum) []Diagnosis {
	most, members := 0, map[events.Tenant]int{}
	for _, u := range c.approvers {
		if q.Includes(u) && (tenant == "" || u.Tenant == tenant) {
			members[u.Tenant]++
			most = max(most, members[u.Tenant])
		}
	}
	if q == (policy.Quorum{}) || most >= max(q.Count, 1) {
		return nil
	}
	group, add := "", hint.New("user add", "NAME --role approver")
	if q.Group != "" {
		group, add = " in the group "+q.Group, add.With("--group %s", q.Group)
	}
	if tenant != "" && tenant != home.DefaultTenant {
		add = add.With("--tenant %s", tenant)
	}
	return []Diagnosis{newWarningDiagnosis("approvers", fmt.Sprintf("%s cannot be lifted, because there are too few approvers%s (%d required, %d available)",
		control, group, max(q.Count, 1), most), add)}
}

// checkKeys checks each `unique` section that lets approvers lift a business key. The section of an
// operation's newest version governs all of its versions.
func (c approverCheck) checkKeys(h *home.Home, contracts []*operation.Contract) (found []Diagnosis) {
	retired, _ := h.Retired() // checkVersions reports any error
	contracts = slices.DeleteFunc(slices.Clone(contracts), func(k *operation.Contract) bool {
		return slices.Contains(retired, home.Retired{Operation: k.Name, Version: k.Version})
	})
	for _, k := range contracts {
		newest := k
		for _, other := range contracts {
			if other.Name == k.Name && other.Version > newest.Version {
				newest = other
			}
		}
		if k.Unique == nil || !k.Unique.Approval || newest != k && newest.Unique != nil {
			continue
		}
		control := fmt.Sprintf("the business key of %s v%d", k.Name, k.Version)
		found = append(found, c.checkQuorum(control, "", policy.Quorum{Group: k.Unique.Approvers, Count: k.Unique.Approvals})...)
		if q, isDemanded := c.demandedGroup(k.Name); isDemanded && k.Unique.Approvers == "" {
			found = append(found, newWarningDiagnosis("approvers", control+` has "duplicate: approval" and `+describeMissingGroup(q, k.Name),
				fmt.Sprintf(`add "approvers: %s" and "approvals: %d" to the unique section of a new version`, q.Group, q.Count)))
		}
	}
	return found
}

// maxLimitWarnings limits the warnings about the soft limits of one tenant.
const maxLimitWarnings = 20

// checkLimits checks the soft limits of a tenant's open tasks.
func (c approverCheck) checkLimits(ctx context.Context, l *client.Client, t tenant, operations []wire.Operation, now events.Instant) (found []Diagnosis, err error) {
	for request, more := (wire.TaskListRequest{Limit: 500}), true; more; {
		page, err := l.TaskList(ctx, request)
		if err != nil {
			return found, err
		}
		for _, task := range page.Items {
			for _, limit := range task.Limits {
				if limit.IsSoft() && task.Closed == nil && task.ExpiresAt > now {
					found = append(found, c.checkLimit(t, task.TaskID, limit.TaskLimit, operations)...)
				}
			}
		}
		request.Cursor, more = events.TaskID(page.Cursor), page.Cursor != ""
	}
	if omitted := len(found) - maxLimitWarnings; omitted > 0 {
		found = found[:maxLimitWarnings]
		found[maxLimitWarnings-1].Says += " (and " + strconv.Itoa(omitted) + " more warnings about soft limits)"
	}
	return found, nil
}

func (c approverCheck) checkLimit(t tenant, task events.TaskID, limit events.TaskLimit, operations []wire.Operation) []Diagnosis {
	control, as := fmt.Sprintf("the soft limit %s of task %s", limit, task), ""
	if t.hasPeers || t.name != home.DefaultTenant {
		control, as = control+" in tenant "+string(t.name), string(t.operator)
	}
	found := c.checkQuorum(control, t.name, policy.Quorum{Group: limit.Approvers, Count: limit.Approvals})
	for _, o := range operations {
		isCounted := !o.Retired && (limit.Unit == operation.EffectsUnit || slices.Contains(o.Units, limit.Unit))
		if q, isDemanded := c.demandedGroup(o.Name); isDemanded && isCounted && limit.Approvers == "" {
			amend := hint.New("task amend", "%s --approve-above %s --approvers %s --approvals %s", task, limit, q.Group, max(q.Count, limit.Approvals))
			amend.User = as
			return append(found, newWarningDiagnosis("approvers", control+" "+describeMissingGroup(q, o.Name), amend))
		}
	}
	return found
}

// checkSoftLimits checks the soft limits of every tenant that has an operator whose key is in the
// data directory.
func (doc *Doctor) checkSoftLimits(ctx context.Context, h *home.Home, tenants []tenant, operations []wire.Operation, now events.Instant) (found []Diagnosis) {
	c := doc.newApproverCheck(h)
	for _, t := range tenants {
		if t.operator == "" {
			continue
		}
		err := doc.actAsOperator(t, func(l *client.Client) error {
			warnings, err := c.checkLimits(ctx, l, t, operations, now)
			found = append(found, warnings...)
			return err
		})
		if err != nil {
			found = append(found, newWarningDiagnosis("approvers", "the soft limits of tenant "+string(t.name)+" were not checked: "+err.Error(), ""))
		}
	}
	return found
}
