# Starts a container's program in its root folder. Run by `unshare`, in a namespace of its own for mounts. Each step
# replaces the process, so the program has the id that was started, and signals reach it.
# Arguments: root or user, root folder, user, group, pairs of what to mount and where, --, the program and its arguments.
set -eu
PATH=$PATH:/usr/sbin:/sbin
rights=$1 root=$2 user=$3 group=$4
shift 4
mount --bind "$root" "$root"
while [ "$1" != -- ]; do
    # As the kubelet does for fsGroup.
    if [ "$rights" = root ] && [ -d "$1" ]; then chown -fR "$user:$group" "$1/" || true; fi
    mount --bind "$1" "$root/$2"
    shift 2
done
shift
mount --rbind /proc "$root/proc"
mount --rbind /dev "$root/dev"
mount -o remount,ro,bind "$root"
cd "$root"
if [ "$rights" = user ]; then
    exec unshare --map-user="$user" --map-group="$group" --root=. "$@"
fi
# A change of user ends the signal at the parent's death, so setpriv makes it, and leaves chroot its one capability.
exec setpriv --reuid="$user" --regid="$group" --clear-groups --no-new-privs --pdeathsig=KILL \
    --inh-caps=+sys_chroot --ambient-caps=+sys_chroot chroot . "$@"
