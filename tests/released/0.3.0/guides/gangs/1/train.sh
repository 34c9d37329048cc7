# file: train.sh
echo "rank $RANK of $WORLD_SIZE"
# python3 train.py
