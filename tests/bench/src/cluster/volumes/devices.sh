# Mounts ext4 with a budget at each FOLDER, prints "ready", and undoes it all when its input ends.
#
#   devices.sh IMAGES BYTES_PER_SECOND OPERATIONS_PER_SECOND FOLDER...
#
# The images are in memory, so that only the budget limits them. Rules name only devices made here.
set -eu
images=$1 bytes=$2 operations=$3
shift 3
devices=() mounted=()

# 0 lifts the limits.
budget() {
    local number direction
    number=$(<"/sys/class/block/${1##*/}/dev")
    for direction in read write; do
        echo "$number $2" >"/sys/fs/cgroup/blkio/blkio.throttle.${direction}_bps_device"
        echo "$number $3" >"/sys/fs/cgroup/blkio/blkio.throttle.${direction}_iops_device"
    done
    # The page cache may hold four seconds of the budget. Otherwise a short load wouldn't meet it.
    cd "/sys/class/bdi/$number"
    if (($2)); then
        echo 1 >strict_limit && echo $((4 * $2)) >max_bytes
    else
        echo 0 >strict_limit && echo 100 >max_ratio
    fi
}

undo() {
    set +e
    for device in "${devices[@]}"; do budget "$device" 0 0; done
    for folder in "${mounted[@]}"; do umount --lazy "$folder"; done
    for device in "${devices[@]}"; do losetup --detach "$device"; done
}
trap undo EXIT

mkdir -p "$images" "$@"
mount -t tmpfs -o size=100% tmpfs "$images"
mounted+=("$images")
for folder; do
    image=$images/${#devices[@]}
    truncate --size 5G "$image"
    mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "$image"
    device=$(losetup --find --show "$image")
    devices+=("$device")
    mount -o noatime "$device" "$folder"
    mounted+=("$folder")
    # Kafka refuses a folder that it doesn't know.
    rmdir "$folder/lost+found"
    budget "$device" "$bytes" "$operations"
done
echo ready
read -r _ || true
