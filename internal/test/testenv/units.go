package testenv

import (
	"fmt"

	"github.com/godbus/dbus/v5"
)

// systemdVersion is the version that systemd tells, as Debian writes it.
const systemdVersion = "252.39-1~deb12u1"

// UnitCall is one call about a unit, as it came over the bus.
type UnitCall struct {
	Method, Unit string
	Properties   map[string]any
}

// units are the units of a systemd. They belong to a Logind, whose lock guards them.
type units struct {
	there   map[string]bool
	calls   []UnitCall
	refusal [2]string // the name of an error and what it says
	result  string    // of jobs; empty for done
	ended   []job     // whose ends have not been told yet
	jobs    uint32
}

// job is the start or the end of a unit.
type job struct {
	id           uint32
	unit, result string
}

// UnitCalls returns the calls about units since the last time.
func (d *Logind) UnitCalls() []UnitCall {
	d.mu.Lock()
	defer d.mu.Unlock()
	calls := d.units.calls
	d.units.calls = nil
	return calls
}

// RefuseUnits makes calls about units fail with an error of this name, until the name is
// empty.
func (d *Logind) RefuseUnits(name, text string) {
	d.mu.Lock()
	d.units.refusal = [2]string{name, text}
	d.mu.Unlock()
}

// EndJobs makes jobs end with this result, such as failed.
func (d *Logind) EndJobs(result string) {
	d.mu.Lock()
	d.units.result = result
	d.mu.Unlock()
}

// tellJobs tells which jobs have ended. The one that began a job knows its number then.
func (d *Logind) tellJobs() {
	d.mu.Lock()
	ended := d.units.ended
	d.units.ended = nil
	d.mu.Unlock()
	for _, j := range ended {
		_ = d.signal("/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager", "JobRemoved",
			j.id, j.path(), j.unit, j.result) // whoever went away need not know
	}
}

func (j job) path() dbus.ObjectPath {
	return dbus.ObjectPath(fmt.Sprintf("/org/freedesktop/systemd1/job/%d", j.id))
}

// answer carries out a call about a unit.
func (u *units) answer(method string, args []any) (body []any, failure string, known bool) {
	if len(args) == 0 {
		return nil, "", false
	}
	unit, _ := args[0].(string)
	call := UnitCall{Method: method, Unit: unit}
	switch method {
	case "StartTransientUnit", "SetUnitProperties":
		call.Properties = properties(args[2])
	case "StopUnit", "ResetFailedUnit":
	default:
		return nil, "", false
	}
	u.calls = append(u.calls, call)
	if u.refusal[0] != "" {
		return []any{u.refusal[1]}, u.refusal[0], true
	}
	switch {
	case method == "StartTransientUnit" && u.there[unit]:
		return []any{"Unit " + unit + " already exists."}, "org.freedesktop.systemd1.UnitExists", true
	case method == "StartTransientUnit":
		u.there[unit] = true
		return u.begin(unit), "", true
	case !u.there[unit]:
		return []any{"Unit " + unit + " not loaded."}, "org.freedesktop.systemd1.NoSuchUnit", true
	case method == "StopUnit":
		delete(u.there, unit)
		return u.begin(unit), "", true
	default:
		return nil, "", true
	}
}

// begin returns the job that changes a unit, which ends at once.
func (u *units) begin(unit string) []any {
	u.jobs++
	j := job{id: u.jobs, unit: unit, result: u.result}
	if j.result == "" {
		j.result = "done"
	}
	if j.result != "done" {
		delete(u.there, unit)
	}
	u.ended = append(u.ended, j)
	return []any{j.path()}
}

// properties reads what is to be set of a unit: pairs of a name and a value.
func properties(arg any) map[string]any {
	found := map[string]any{}
	pairs, _ := arg.([][]any)
	for _, pair := range pairs {
		name, _ := pair[0].(string)
		value, _ := pair[1].(dbus.Variant)
		found[name] = value.Value()
	}
	return found
}
