package agent

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller"
)

// PrepareClaimTransfer implements server.Storage. The command's lock holds back the pods and tasks that begin afterwards.
func (a api) PrepareClaimTransfer(ctx context.Context, key types.NamespacedName, isRestore bool) (claims.Location, error) {
	l := a.loop
	location, refusal := l.claims.Locate(key)
	return location, l.call(ctx, func() error {
		if refusal == nil {
			refusal = l.checkClaimIsIdle(key, isRestore)
		}
		if refusal != nil {
			return agentapi.NewStatusError(http.StatusConflict, "%v", refusal)
		}
		if isRestore {
			l.Handle(controller.ClaimRestoreBegan{Key: key})
		}
		return nil
	})
}

func (l *syncLoop) checkClaimIsIdle(key types.NamespacedName, isRestore bool) error {
	if err := checkUsersAreKnown(l.controllers.InUse()); err != nil {
		return err
	}
	switch use := l.controllers.UseOfClaim(key, isRestore); {
	case use.CopiedBy != apps.Key{}:
		return fmt.Errorf("a release of %s is copying or restoring it; try again afterwards", use.CopiedBy)
	case len(use.Running) > 0:
		return fmt.Errorf("it is in use by pod %s; let Jobs end, and stop each other pod, as with nodelet stop %s/%s",
			strings.Join(use.Running, ", "), key.Namespace, use.Running[0])
	case len(use.Stopping) > 0:
		return fmt.Errorf("pod %s has not stopped yet; try again afterwards", strings.Join(use.Stopping, ", "))
	}
	return nil
}
