// Tries a token, and goes on to the page with it.

import { signIn, signedIn } from "./api.js";

// A browser sends no token when it opens an address.
if (signedIn()) location.replace(`/ui/index.html${location.hash}`);

const form = document.getElementById("signin");
const why = document.getElementById("why");
why.textContent = sessionStorage.getItem("reason");
sessionStorage.removeItem("reason");

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  why.textContent = "";
  try {
    await signIn(document.getElementById("token").value.trim());
    location.replace(`/ui/index.html${location.hash}`);
  } catch (error) {
    why.textContent = error.code === 401 ? "The cluster does not know this token, or it has expired." : error.message;
  }
});

// Before this line the browser itself would have sent the form, to nowhere.
form.querySelector("button").disabled = false;
