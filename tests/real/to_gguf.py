"""`python to_gguf.py MODEL OUT.gguf` downloads a model and converts it for llama.cpp.

It knows Llama, SmolLM3 and Granite 3, and runs in the part's own environment. llama.cpp's
converter would need torch.
"""

import json
import struct
import sys
from pathlib import Path

import gguf
import numpy as np
from huggingface_hub import hf_hub_download
from huggingface_hub.errors import EntryNotFoundError

Q4 = gguf.GGMLQuantizationType.Q4_0
Q8 = gguf.GGMLQuantizationType.Q8_0
# Four bits are fastest, but a narrower model than this loses too much by them.
WIDE = 2048
SPLITTERS = {"llama": "smollm", "smollm3": "smaug-bpe", "granite": "refact"}


def fetch(name):
    return Path(hf_hub_download(sys.argv[1], name, local_dir="download"))


def weight_files():
    try:
        index = json.loads(fetch("model.safetensors.index.json").read_text())
    except EntryNotFoundError:  # a small model has one file and no index
        return ["model.safetensors"]
    return sorted(set(index["weight_map"].values()))


def add_settings(out, config):
    out.add_context_length(config["max_position_embeddings"])
    out.add_embedding_length(config["hidden_size"])
    out.add_block_count(config["num_hidden_layers"])
    out.add_feed_forward_length(config["intermediate_size"])
    out.add_head_count(config["num_attention_heads"])
    out.add_head_count_kv(config["num_key_value_heads"])
    out.add_rope_freq_base(config["rope_theta"])
    out.add_layer_norm_rms_eps(config["rms_norm_eps"])
    out.add_rope_dimension_count(config["hidden_size"] // config["num_attention_heads"])
    out.add_vocab_size(config["vocab_size"])
    if config["model_type"] == "granite":
        out.add_attention_scale(config["attention_multiplier"])
        out.add_embedding_scale(config["embedding_multiplier"])
        out.add_residual_scale(config["residual_multiplier"])
        out.add_logit_scale(config["logits_scaling"])


def add_tokenizer(out, config):
    tokenizer = json.loads(fetch("tokenizer.json").read_text())
    words = {number: word for word, number in tokenizer["model"]["vocab"].items()}
    kinds = dict.fromkeys(words, gguf.TokenType.NORMAL)
    for one in tokenizer["added_tokens"]:
        words[one["id"]] = one["content"]
        kinds[one["id"]] = gguf.TokenType.CONTROL if one["special"] else gguf.TokenType.USER_DEFINED
    numbers = range(config["vocab_size"])
    out.add_tokenizer_model("gpt2")
    out.add_tokenizer_pre(SPLITTERS[config["model_type"]])
    out.add_token_list([words.get(n, f"[PAD{n}]") for n in numbers])
    out.add_token_types([kinds.get(n, gguf.TokenType.UNUSED) for n in numbers])
    gguf.SpecialVocab(fetch("tokenizer_config.json").parent, load_merges=True).add_to_gguf(out)
    out.add_add_bos_token(False)


def add_weights(out, config, path):
    raw = np.memmap(path, np.uint8, "r")
    start = 8 + struct.unpack("<Q", raw[:8].tobytes())[0]
    tensors = json.loads(raw[8:start].tobytes())
    tensors.pop("__metadata__", None)
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    heads = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    for name, about in tensors.items():
        first, last = about["data_offsets"]
        bfloats = raw[start + first : start + last].view(np.uint16)
        weights = (bfloats.astype(np.uint32) << 16).view(np.float32).reshape(about["shape"])
        if count := heads.get(name.split(".")[-2]):  # llama.cpp rotates neighbouring pairs
            paired = weights.reshape(count, 2, -1, weights.shape[1]).swapaxes(1, 2)
            weights = paired.reshape(weights.shape)
        known = names.get_name(name, try_suffixes=(".weight",))
        if weights.ndim == 1:
            out.add_tensor(known, np.asarray(weights))
        else:
            kind = Q4 if known.startswith("blk.") and config["hidden_size"] >= WIDE else Q8
            out.add_tensor(known, gguf.quantize(np.asarray(weights), kind), raw_dtype=kind)


if __name__ == "__main__":
    config = json.loads(fetch("config.json").read_text())
    writer = gguf.GGUFWriter(sys.argv[2], config["model_type"])
    add_settings(writer, config)
    add_tokenizer(writer, config)
    for name in weight_files():
        add_weights(writer, config, fetch(name))
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()
